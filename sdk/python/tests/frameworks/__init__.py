"""Adapters for Pydantic AI, the Claude Agent SDK and Google ADK."""
