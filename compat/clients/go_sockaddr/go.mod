module pyconsul/compat/go_sockaddr

go 1.27

// The versions that Consul 1.16.1 uses.
require (
	github.com/hashicorp/errwrap v1.1.0
	github.com/hashicorp/go-sockaddr v1.0.2
)
