// Testcontainers' own Consul module, with nothing changed but the name of the image.
package testcontainers

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/modules/consul"
	"github.com/testcontainers/testcontainers-go/wait"
)

const secret = "0f2b7a52-5d6c-4c0e-9a37-6f1f3f6a8e11"

type agent struct {
	t   *testing.T
	url string
}

func start(t *testing.T, options ...testcontainers.ContainerCustomizer) agent {
	container, err := consul.Run(t.Context(), os.Getenv("IMAGE"), options...)
	testcontainers.CleanupContainer(t, container)
	if err != nil {
		t.Fatal(err)
	}
	endpoint, err := container.ApiEndpoint(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return agent{t, "http://" + endpoint}
}

func (a agent) expect(method, path, body string, status int, part string) {
	a.t.Helper()
	request, err := http.NewRequest(method, a.url+path, strings.NewReader(body))
	if err != nil {
		a.t.Fatal(err)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		a.t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != status || !strings.Contains(string(text), part) {
		a.t.Fatalf("%s %s: %d %s %v", method, path, response.StatusCode, text, err)
	}
}

func TestDefault(t *testing.T) {
	a := start(t)
	a.expect("PUT", "/v1/kv/greeting", "hello", 200, "true")
	a.expect("GET", "/v1/kv/greeting?raw", "", 200, "hello")
}

func TestConfigStringAndFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "config.json")
	if err := os.WriteFile(file, []byte(`{"datacenter": "from-file"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	acls := `{"acl": {"enabled": true, "default_policy": "deny", "tokens": {"initial_management": "` + secret + `"}}}`
	// With the strategy of the page in docs/use-with, so that the token and the node exist.
	ready := testcontainers.WithAdditionalWaitStrategy(wait.ForHTTP("/v1/status/ready").WithPort("8500/tcp"))
	a := start(t, consul.WithConfigString(acls), consul.WithConfigFile(file), ready)
	a.expect("PUT", "/v1/session/create?token="+secret, "", 200, "ID")
	a.expect("PUT", "/v1/kv/greeting", "hello", 403, "Permission denied")
	a.expect("GET", "/v1/catalog/datacenters", "", 200, "from-file")
}
