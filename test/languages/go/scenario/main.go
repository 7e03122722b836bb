// The main calls, with the client of oapi-codegen. page.ts has the expected output.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"languages/fastpaca"
)

const id = "red/1"

type object = map[string]any
type appendBody = fastpaca.AppendMessagesJSONRequestBody

var (
	ctx = context.Background()
	api = must(fastpaca.NewClientWithResponses(os.Getenv("FASTPACA_URL")))
	red = []string{"team=red", "unit=cn=a, b&c"}
)

func main() {
	create()
	appendMessages()
	readWindows()
	putOneField()
	readError()
	erase()
}

func create() {
	created := must(api.PutContextWithResponse(ctx, id, nil, fastpaca.Settings{
		Metadata:   &object{"team": "red", "unit": "cn=a, b&c"},
		Model:      new("gpt-4o"),
		TtlSeconds: new(int64(3600)),
		Policy:     &fastpaca.Policy{Strategy: "skip_parts"},
	}))
	fmt.Println("created:", created.StatusCode())
	var blue fastpaca.AppendMessagesJSONBody_Create
	check(blue.FromSettings(fastpaca.Settings{Metadata: &object{"team": "blue"}}))
	must(api.AppendMessagesWithResponse(ctx, "blue/1", nil, appendBody{Create: &blue, Message: said("user", "Hi")}))
}

func appendMessages() {
	call := object{"id": "c1", "type": "function", "function": object{"name": "track", "arguments": "{}"}}
	loop := send(appendBody{Messages: &[]fastpaca.NewMessage{
		{Role: "user", Content: "Where is my order?"},
		{Role: "assistant", ToolCalls: []object{call}},
		{Role: "tool", Content: "In Oslo", ToolCallId: "c1"},
		{Role: "assistant", Content: "It is in Oslo."},
	}}).JSON201
	fmt.Printf("tool loop: version %d, %d messages\n", loop.Version, len(*loop.Messages))

	key := &fastpaca.AppendMessagesParams{IdempotencyKey: new("turn-2")}
	part := fastpaca.NewMessage_Parts_Item{Type: new("text"), AdditionalProperties: object{"text": "Thanks"}}
	thanks := appendBody{Message: &fastpaca.NewMessage{
		Role: "user", Parts: &[]fastpaca.NewMessage_Parts_Item{part}, TokenCount: new(int64(77)),
	}}
	first := must(api.AppendMessagesWithResponse(ctx, id, key, thanks)).JSON201
	again := must(api.AppendMessagesWithResponse(ctx, id, key, thanks))
	fmt.Printf("append: seq %d, tokens %d, repeated: seq %d, replayed: %s\n",
		*first.Seq, *first.TokenEstimate, *again.JSON201.Seq, again.HTTPResponse.Header.Get("Idempotent-Replayed"))
}

func readWindows() {
	params := &fastpaca.GetWindowParams{For: new(fastpaca.GetWindowParamsFor("openai"))}
	var roles []string
	for _, message := range *must(api.GetWindowWithResponse(ctx, id, params)).JSON200.Messages {
		roles = append(roles, message["role"].(string))
	}
	fmt.Println("window:", strings.Join(roles, " "))
	var window fastpaca.AppendMessagesJSONBody_Window
	check(window.UnmarshalJSON([]byte("true")))
	written := send(appendBody{Message: said("assistant", "Welcome"), Window: &window}).JSON201
	fmt.Printf("window of a write: %d messages\n", len(*written.Window.Messages))
}

func putOneField() {
	put := must(api.PutContextWithResponse(ctx, id, nil, fastpaca.Settings{TokenBudget: new(int64(5000))})).JSON200
	fmt.Printf("put: budget %d, team %s, model %s, ttl %d, strategy %s\n",
		put.TokenBudget, put.Metadata["team"], *put.Model, *put.TtlSeconds, put.Policy.Strategy)
}

func readError() {
	refused := send(appendBody{Message: said("user", "Late"), IfVersion: new(int64(1))})
	fmt.Printf("error: %d %s, found %d\n", refused.StatusCode(), refused.JSON409.Error, *refused.JSON409.Found)
}

func erase() {
	fmt.Println("listed:", ids(&red))
	status := 202
	for n := 0; n < 600 && status == 202; n++ {
		time.Sleep(100 * time.Millisecond)
		status = must(api.EraseContextsWithResponse(ctx, &fastpaca.EraseContextsParams{Purge: true, Metadata: &red})).StatusCode()
	}
	fmt.Printf("erased: %d, left: %s\n", status, ids(nil))
}

func ids(metadata *[]string) string {
	params := &fastpaca.ListContextsParams{Metadata: metadata, Include: new(fastpaca.ListContextsParamsInclude("last_message"))}
	var found []string
	for _, one := range must(api.ListContextsWithResponse(ctx, params)).JSON200.Contexts {
		found = append(found, one.Id)
	}
	return strings.Join(found, " ")
}

func send(body appendBody) *fastpaca.AppendMessagesResponse {
	return must(api.AppendMessagesWithResponse(ctx, id, nil, body))
}

func said(role, content string) *fastpaca.NewMessage {
	return &fastpaca.NewMessage{Role: role, Content: content}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
