"""Networks that containers of several hosts share: what is stored of them, and what each host does about it. No IO."""
