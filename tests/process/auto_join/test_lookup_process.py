"""The process of a lookup, with programs that need no network."""

from contextlib import aclosing

from pyconsul.agent.auto_join.lookup import lookups


async def test_each_lookup_runs_the_program_again_and_reports_its_failure(tmp_path):
    file = tmp_path / "addresses"
    async with aclosing(lookups(f"exec=cat {file}", 60)) as results:
        assert str(await anext(results)).startswith("discover-exec: ")
        for address in ("127.0.0.2", "127.0.0.3"):
            file.write_text(address)
            assert await anext(results) == [address]


async def test_an_unknown_provider_is_reported_for_each_lookup():
    async with aclosing(lookups("provider=nosuch", 60)) as results:
        for _ in range(2):
            assert "unknown provider" in str(await anext(results))
