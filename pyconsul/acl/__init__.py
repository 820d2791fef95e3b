"""Access control lists (ACLs): parses policies and authorizes requests. No IO.

``rules.parse_rules`` turns a policy into rules, ``authorizer.Authorizer`` enforces them, and ``resolver.Resolver`` is
the protocol for resolving a token's secret to an authorizer. ``binding``, ``jwt_config`` and ``kubernetes`` implement
the logic of auth methods; ``policy_lint`` warns about suspicious policies.
"""
