"""The agent's cache of responses (``agent_cache``), and the requests that it serves: ``?cached`` and Connect."""
