"""Configuration files of kubectl."""

import json


def kubeconfig(cluster, user):
    return json.dumps({
        "current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
        "clusters": [{"name": "c", "cluster": cluster}], "users": [{"name": "u", "user": user}],
    })  # fmt: skip


def plugin(script):
    return {"exec": {"apiVersion": "v1", "command": "sh", "args": ["-c", script]}}
