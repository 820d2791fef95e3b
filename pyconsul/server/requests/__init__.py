"""What ``Consensus`` does with a request before it reaches Raft: checks it, holds it back, or repeats it."""
