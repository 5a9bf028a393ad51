package server_test

import (
	"net/http"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// A member sets up a route to the queue "later" of its team, which does not exist. Then the operator creates the topic
// that the team's virtual host would see under that name.
func TestRouteOfAMemberNeverReachesALaterTopic(t *testing.T) {
	t.Parallel()
	const arguments = `{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "later"}`
	routes := map[string]func(c company, lead string){
		"amqp": func(c company, lead string) {
			table := amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "later"}
			_, err := c.amqpAs(lead).QueueDeclare("jobs", true, false, false, false, table)
			testkit.Must(t, err)
		},
		"kafka": func(c company, lead string) {
			settings := map[string]*string{
				"balsa.queue":            new(`{"durable": true, "arguments": ` + arguments + `}`),
				"message.timestamp.type": new("LogAppendTime"), "cleanup.policy": new("delete"),
			}
			_, err := kadm.NewClient(c.as(lead)).CreateTopic(c.context(), 1, -1, settings, "jobs")
			testkit.Must(t, err)
		},
		"policy": func(c company, lead string) {
			policy := `{"pattern": "", "definition": ` + strings.ReplaceAll(arguments, `"x-`, `"`) + `}`
			status, answer := c.ask(lead, http.MethodPut, "/api/policies/%2F/p", policy)
			if status != http.StatusCreated {
				t.Fatalf("the policy got %d %s, want 201", status, answer)
			}
		},
	}

	c := startCompanyWith(t, withHTTPLogins, "amqp", "kafka", "policy")
	for team, setUp := range routes {
		setUp(c, team+"-lead")
		c.fill(c.operator(), team+".later", "hidden")
		if reached := c.Services().Node.Image().Queue(team, "later"); reached != nil {
			t.Errorf("the route from %s leads to the topic %s", team, reached.Name)
		}
	}
}
