"""Address templates, such as ``{{ GetPrivateIP }}``.

``sockaddr`` evaluates them as go-sockaddr does, ``legacy`` as pyconsul did up to 0.3.0, and ``expand`` chooses between
the two results where they differ.
"""
