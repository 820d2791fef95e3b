"""The control plane of overlay networks: their stored records, and each host's reconciliation. No IO.

The interface: ``controller.Controller`` acts through the ``Store`` and ``Engine`` protocols, ``view.View`` is the
stored state, ``names`` resolves container names, ``options`` interprets a network's options, and ``health`` finds
problems between hosts.
"""
