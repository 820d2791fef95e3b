"""Docker's network plugin: one process for each host, which joins the engine, the agent and the kernel."""
