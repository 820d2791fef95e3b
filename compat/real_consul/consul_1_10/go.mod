module pyconsul/compat/real_consul/consul_1_10

go 1.20

require (
	github.com/hashicorp/consul v1.10.3
	github.com/hashicorp/consul/sdk v0.9.0
)

// As in Consul's own go.mod.
exclude (
	github.com/hashicorp/go-msgpack v1.1.5
	github.com/hashicorp/go-msgpack v1.1.6
)
