"""Writes that name a person, and her erasure."""

import asyncio
import json
import unittest
import uuid

import httpx
from google.adk.events import Event
from langgraph.graph import START, MessagesState, StateGraph

import run
from fastpaca import AsyncClient, Client, FastpacaError
from fastpaca._errors import ignore
from fastpaca.google_adk import FastpacaSessionService
from fastpaca.langgraph import FastpacaSaver
from test_requests import scripted

HI = {"role": "user", "content": "Hi"}
UNSENDABLE = (None, "", "a\r\nb", "a\0", "\ud800", "x" * 250, "🦙" * 125)


def refusal(status, code, **more):
    return httpx.Response(status, json={"error": code, "message": code, **more})


def run_graph(client, **configurable):
    """Returns the authors of the thread."""
    graph = StateGraph(MessagesState).add_node("answer", lambda _: {"messages": [("ai", "Hello")]})
    config = {"configurable": {"thread_id": str(uuid.uuid4()), **configurable}}
    graph.add_edge(START, "answer").compile(checkpointer=FastpacaSaver(client)).invoke({"messages": [HI]}, config)
    thread = client.context(f"langgraph:{config['configurable']['thread_id']}")
    return {message.get("author") for message in thread.messages()}


class PeopleTest(unittest.TestCase):
    def setUp(self) -> None:
        self.client = self.enterContext(Client(tenant=uuid.uuid4().hex))

    def test_any_id_arrives_unchanged(self) -> None:
        for user in ("ada", "voilà", "Å", "Ã©", " a%20 ", "a%20", "UTF-8''a", "🦙", "李" * 249):
            chat = self.client.for_user(user).context("room")
            self.assertEqual(chat.get(chat.append(HI)["seq"])["author"], user)

    def test_a_missing_or_unsendable_id_is_refused(self) -> None:
        for user in UNSENDABLE:
            with self.assertRaisesRegex(ValueError, "The id of the user is"):
                self.client.for_user(user)
        for call in (self.client.erase_contexts, self.client.contexts_page, self.client.contexts):
            with self.assertRaisesRegex(ValueError, "The filter user is None"):
                list(call(user=None, prefix="a"))

    def test_an_erasure_takes_her_chat_and_her_part_of_a_room(self) -> None:
        for user, chat in (("ada", "own"), ("bob", "room"), ("ada", "room")):
            self.client.for_user(user).context(chat).append(HI)
        self.assertEqual([info["share"] for info in self.client.contexts(user="ada")], ["whole", "part"])
        self.assertEqual(self.client.context("room").share("ada"), {"share": "part", "seqs": [2]})
        steps = []
        run.until("the erasure", lambda: steps.append(self.client.erase_contexts(user="ada")) or steps[-1])
        self.assertEqual((sum(each.purged for each in steps), sum(each.redacted for each in steps)), (1, 1))
        self.assertEqual([message["author"] for message in self.client.context("room").messages()], ["bob"])

    def test_an_erasure_tells_what_it_may_have_missed(self) -> None:
        client, _, _ = scripted(lambda _: httpx.Response(204, headers={"fastpaca-warning": "Some."}))
        with self.assertLogs("fastpaca") as logs:
            self.assertEqual(client.erase_contexts(user="ada").warning, "Some.")
            self.assertIs(client.erase_contexts(metadata={"user_id": "ada"}), True)
        self.assertEqual(len(logs.output), 2)

    def test_a_write_that_was_not_applied_is_repeated_with_its_age(self) -> None:
        _, chat, sent = scripted([refusal(503, "raft_unavailable"), httpx.Response(200, json={})] * 2)
        chat.update()
        chat.info()
        self.assertEqual(["fastpaca-retry-age" in request.headers for request in sent], [False, True, False, False])

    def test_a_graph_names_its_user_if_it_can(self) -> None:
        user = uuid.uuid4()
        self.assertEqual(run_graph(self.client, user_id=user), {str(user)})
        self.assertEqual(run_graph(self.client, langgraph_auth_user_id="ada"), {"ada"})
        self.assertEqual(run_graph(self.client, user_id="a\nb"), {None})

    def test_a_graph_writes_without_a_name_that_its_credential_forbids(self) -> None:
        class Forbidding(httpx.HTTPTransport):
            def handle_request(self, request):
                is_named = "fastpaca-user" in request.headers
                return refusal(403, "forbidden") if is_named else super().handle_request(request)

        client = Client(http_client=self.enterContext(httpx.Client(transport=Forbidding())))
        self.assertEqual(run_graph(client, user_id="ada"), {None})
        with self.assertRaisesRegex(FastpacaError, "forbidden"):
            client.for_user("ada").context("forbidden").append(HI)

    def test_adk_names_the_user_in_all_but_the_state_of_the_app(self) -> None:
        for client in (self.client, self.client.for_user("ada")):
            service = FastpacaSessionService(client)
            asyncio.run(service.create_session(app_name="a", user_id="ada", state={"app:k": 1, "user:k": 1}))
        authors = [self.client.context(info["id"]).get(1).get("author") for info in self.client.contexts()]
        self.assertEqual(authors, [None, "ada", "ada", "ada"])
        self.assertEqual(len(list(self.client.contexts(user="ada"))), 3)

    def test_adk_does_not_store_an_event_again_whose_user_was_erased(self) -> None:
        refusals = [refusal(409, "conflict", reason="erased")]

        class Erasing(httpx.AsyncHTTPTransport):
            async def handle_async_request(self, request):
                is_event = "if_version" in json.loads(request.content or "{}")
                return refusals.pop() if is_event and refusals else await super().handle_async_request(request)

        async def append() -> None:
            async with httpx.AsyncClient(transport=Erasing()) as http:
                service = FastpacaSessionService(AsyncClient(http_client=http))
                session = await service.create_session(app_name="erasing", user_id="ada")
                await service.append_event(session, Event(author="user"))

        with self.assertRaisesRegex(FastpacaError, "conflict"):
            asyncio.run(append())

    def test_adapters_that_ignore_conflicts_do_not_ignore_an_erasure(self) -> None:
        _, chat, _ = scripted([refusal(409, "conflict", reason="erased")])
        with self.assertRaises(FastpacaError), ignore("conflict"):
            chat.rewind(0, [HI])
