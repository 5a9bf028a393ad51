package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/balsa-broker/balsa/integration/harness"
)

// rabbitHole is the test suite of the Go client for RabbitMQ's management API. The tests use fixed addresses. The AMQP
// port requires authentication and checks ACLs, which tests the users and permissions created through the API. The HTTP
// port has no authentication, because that would require TLS.
var rabbitHole = suite{
	pkg: "github.com/michaelklishin/rabbit-hole/v3", module: pinnedModule,
	env:  func(*harness.Cluster, options) []string { return nil },
	http: "127.0.0.1:15672",
	amqp: "127.0.0.1:5672",
	set: []string{
		"balsa.amqp.listen=SASL_PLAINTEXT://127.0.0.1:5672", "sasl.enabled.mechanisms=PLAIN",
		"balsa.http.security=plaintext",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
	},
	prepare: prepareRabbitHole,
	specs: &ginkgoSuite{omitted: []omission{
		{`topic-permissions`, "an ACL applies to an exchange as a whole, so a pattern for routing keys is refused"},
	}},
}

// prepareRabbitHole creates the users, virtual host and permissions that the suite's own script,
// bin/ci/before_build.sh, creates with rabbitmqctl.
func prepareRabbitHole(ctx context.Context, c *harness.Cluster) error {
	return putAll(ctx, c, [][2]string{
		{"users/guest", `{"password": "guest", "tags": "administrator"}`},
		{"users/policymaker", `{"password": "policymaker", "tags": "policymaker"}`},
		{"vhosts/rabbit%2Fhole", `{}`},
		{"permissions/%2F/guest", everything},
		{"permissions/%2F/policymaker", everything},
		{"permissions/rabbit%2Fhole/guest", everything},
		{"cluster-name", `{"name": "rabbitmq@localhost"}`},
	})
}

// everything is the request body that grants all permissions in a virtual host.
const everything = `{"configure": ".*", "write": ".*", "read": ".*"}`

// putAll sends PUT requests to the management API. Each consists of a path below /api and a body.
func putAll(ctx context.Context, c *harness.Cluster, puts [][2]string) error {
	for _, put := range puts {
		r, err := http.NewRequestWithContext(ctx, http.MethodPut, "http://"+c.Nodes[0].HTTPAddr+"/api/"+put[0], strings.NewReader(put[1]))
		if err != nil {
			return err
		}
		response, err := http.DefaultClient.Do(r)
		if err != nil {
			return err
		}
		answer, _ := io.ReadAll(response.Body)
		_ = response.Body.Close()
		if response.StatusCode >= http.StatusMultipleChoices {
			return fmt.Errorf("PUT /api/%s: %s: %s", put[0], response.Status, answer)
		}
	}
	return nil
}
