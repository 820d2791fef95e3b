"""The ``pyconsul`` command line. Its entry point is ``main.main``.

``registry`` lists the commands, ``command`` declares what a command is, and ``commands`` implements them. Modules are
imported lazily, to keep start-up fast.
"""
