"""No test here reaches a real cloud."""

from tests.support.clouds import aws, cloud

__all__ = ["aws", "cloud"]
