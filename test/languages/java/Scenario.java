import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import org.openapitools.client.ApiException;
import org.openapitools.client.api.ContextsApi;
import org.openapitools.client.model.*;

/** The main calls, with either library of openapi-generator. page.ts has the expected output. */
public class Scenario {
  static final String ID = "red/1";
  static final List<String> RED = List.of("team=red", "unit=cn=a, b&c");

  public static void main(String[] args) throws Exception {
    var api = new ContextsApi(Library.clientOf(System.getenv("FASTPACA_URL")));
    create(api);
    append(api);
    readWindows(api);
    putOneField(api);
    readError(api);
    erase(api);
  }

  static void create(ContextsApi api) throws ApiException {
    var policy = new Policy().strategy(Policy.StrategyEnum.SKIP_PARTS)
        .config(new PolicyConfig().limit(100L));
    var settings = new Settings().metadata(Map.of("team", "red", "unit", "cn=a, b&c"))
        .model("gpt-4o").ttlSeconds(3600L).policy(policy);
    var created = api.putContextWithHttpInfo(ID, null, null, settings);
    System.out.println("created: " + created.getStatusCode());
    var blue = new AppendMessagesRequestCreate(new Settings().metadata(Map.of("team", "blue")));
    send(api, "blue/1", new AppendMessagesRequest().create(blue).message(said("user", "Hi")));
  }

  static void append(ContextsApi api) throws ApiException {
    var call = Map.of("id", "c1", "type", "function",
        "function", Map.of("name", "track", "arguments", "{}"));
    var loop = send(api, ID, new AppendMessagesRequest().messages(List.of(
        said("user", "Where is my order?"),
        new NewMessage().role("assistant").toolCalls(List.of(call)),
        said("tool", "In Oslo").toolCallId("c1"),
        said("assistant", "It is in Oslo."))));
    System.out.printf("tool loop: version %d, %d messages%n",
        loop.getVersion(), loop.getMessages().size());

    var part = new NewMessagePartsInner().type("text").putAdditionalProperty("text", "Thanks");
    var thanks = new AppendMessagesRequest()
        .message(new NewMessage().role("user").addPartsItem(part).tokenCount(77L));
    var first = api.appendMessages(ID, thanks, "turn-2", null, null, null);
    var again = api.appendMessagesWithHttpInfo(ID, thanks, "turn-2", null, null, null);
    System.out.printf("append: seq %d, tokens %d, repeated: seq %d, replayed: %s%n",
        first.getSeq(), first.getTokenEstimate(), again.getData().getSeq(),
        again.getHeaders().get("idempotent-replayed").get(0));
  }

  static void readWindows(ContextsApi api) throws ApiException {
    var window = api.getWindow(ID, "openai", null, null, null, null, null, null, null, null, null,
        null, null, null, null, null, null, null, null, null, null);
    var roles = window.getMessages().stream().map(message -> (String) message.get("role"));
    System.out.println("window: " + roles.collect(Collectors.joining(" ")));
    var written = send(api, ID, new AppendMessagesRequest()
        .message(said("assistant", "Welcome")).window(new AppendMessagesRequestWindow(true)));
    System.out.printf("window of a write: %d messages%n", written.getWindow().getMessages().size());
  }

  static void putOneField(ContextsApi api) throws ApiException {
    var context = api.putContext(ID, null, null, new Settings().tokenBudget(5000L));
    System.out.printf("put: budget %d, team %s, model %s, ttl %d, strategy %s%n",
        context.getTokenBudget(), context.getMetadata().get("team"), context.getModel(),
        context.getTtlSeconds(), context.getPolicy().getStrategy());
  }

  static void readError(ContextsApi api) throws Exception {
    try {
      send(api, ID, new AppendMessagesRequest().message(said("user", "Late")).ifVersion(1L));
    } catch (ApiException refusal) {
      var error = Library.errorOf(refusal.getResponseBody());
      System.out.printf("error: %d %s, found %d%n",
          refusal.getCode(), error.getError(), error.getFound());
    }
  }

  static void erase(ContextsApi api) throws Exception {
    System.out.println("listed: " + ids(api, RED));
    int status = 202;
    for (int n = 0; n < 600 && status == 202; n++) {
      Thread.sleep(100);
      status = api.eraseContextsWithHttpInfo(true, null, null, RED, null, null).getStatusCode();
    }
    System.out.printf("erased: %d, left: %s%n", status, ids(api, null));
  }

  static String ids(ContextsApi api, List<String> metadata) throws ApiException {
    var page = api.listContexts(null, null, null, null, metadata, null, null, null, null,
        "last_message", null, null);
    return page.getContexts().stream().map(one -> one.getId()).collect(Collectors.joining(" "));
  }

  static AppendMessages201Response send(ContextsApi api, String id, AppendMessagesRequest body)
      throws ApiException {
    return api.appendMessages(id, body, null, null, null, null);
  }

  static NewMessage said(String role, String content) {
    return new NewMessage().role(role).content(content);
  }
}
