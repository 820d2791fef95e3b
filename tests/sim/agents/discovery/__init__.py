"""Service discovery in the agent simulator: from the health of programs to what their clients are told."""
