# The same commands that CI runs; each works from a fresh checkout.
.PHONY: test coverage check slow sim soak mutants bench fleet sick-servers clean

test:
	python3 dev.py test

coverage:
	python3 dev.py coverage

check:
	python3 dev.py check

slow:
	python3 dev.py test -m "slow or gate"

# make sim SEEDS=1000
SEEDS ?= 500
sim:
	python3 dev.py ready
	.venv/bin/python -m tests.sim.run_seeds $(SEEDS)

# The soak tests at full length, with a fresh seed; many simulations; ten minutes of faults. make soak TEST_SEED=7
TEST_SEED ?= $(shell date +%s)
NEMESIS_SECONDS ?= 600
soak: sim
	TEST_SEED=$(TEST_SEED) python3 dev.py test -m soak
	NEMESIS_SECONDS=$(NEMESIS_SECONDS) python3 dev.py test -m slow tests/process/servers/test_nemesis.py

# make mutants MUTANTS="raft --sample 300 --seed 7"
mutants:
	python3 dev.py ready
	.venv/bin/python -m tests.mutation $(MUTANTS)

# make bench ROUNDS=3
ROUNDS ?= 3
bench:
	python3 dev.py ready
	.venv/bin/python -m compat.bench requests --rounds $(ROUNDS)

# make fleet AGENTS=5000
AGENTS ?= 1000
fleet:
	python3 dev.py ready
	.venv/bin/python -m compat.bench fleet streaming blocking forwarding gossip one-change --agents $(AGENTS)

# As root. make sick-servers SICK="--rows hung-disk paused/leader"
sick-servers:
	python3 dev.py ready
	.venv/bin/python -m compat.bench.sick_servers $(SICK)

clean:
	rm -rf .venv build dist htmlcov .coverage* *.egg-info .mypy_cache .ruff_cache .pytest_cache .hypothesis
