"""Debian's kernel in an emulator, for what the kernel of the test machine may lack or must not do."""
