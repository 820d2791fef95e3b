"""The ``pyconsul`` command line. Its entry point is ``main.main``.

``registry`` lists the commands, ``command`` declares what a command is, and ``commands`` implements them. To keep
start-up fast, a module that not every run needs is imported with ``lazy import``. Only an import that checks for an
optional package stands inside a function.
"""
