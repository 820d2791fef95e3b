"""What the process needs of the operating system and of asyncio."""
