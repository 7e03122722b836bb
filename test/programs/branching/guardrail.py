"""A chat on OpenAI's Agents SDK. In each turn a guardrail reads the history beside the agent."""

from agents import Agent, GuardrailFunctionOutput, Runner, input_guardrail, set_tracing_disabled

set_tracing_disabled(True)
guard = Agent(name="Guard", model="gpt-4o", instructions="Say whether the user abuses the service.")


@input_guardrail
async def no_abuse(context, agent, history):
    verdict = await Runner.run(guard, history)
    return GuardrailFunctionOutput(output_info=verdict.final_output, tripwire_triggered=False)


desk = Agent(name="Desk", model="gpt-4o", instructions="You help.", input_guardrails=[no_abuse])
history = []
for turn in range(24):
    question = {"role": "user", "content": f"I have a question on invoice {turn}."}
    history = Runner.run_sync(desk, [*history, question]).to_input_list()
print("Done.")
