module pyconsul/compat/real_consul

go 1.20

require github.com/hashicorp/consul v1.12.9

// As in Consul's own go.mod.
exclude (
	github.com/hashicorp/go-msgpack v1.1.5
	github.com/hashicorp/go-msgpack v1.1.6
)
