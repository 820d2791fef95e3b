"""Memory under steady churn: the workload, agents with small limits, and the count of their objects."""
