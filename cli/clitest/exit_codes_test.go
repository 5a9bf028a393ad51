package clitest

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/cli/base"
)

func TestDeniedCommandsHaveOneExitCodeOnEveryProtocol(t *testing.T) {
	t.Parallel()
	s := newACLStage(t)
	s.must("queue declare jobs")
	s.must("topic create events")
	c := commands{t, s.clients}
	const login = " -Xsecurity.protocol=SASL_PLAINTEXT -Xsasl.mechanism=PLAIN -Xsasl.password="
	for _, password := range []string{stagePassword, "wrong"} {
		for _, line := range []string{
			"produce events", "queue delete jobs", "publish --queue jobs", "publish --queue jobs --no-confirm",
			"get jobs", "get jobs --follow --ack", "request --queue jobs",
		} {
			if code, _, said := c.runWith("a\nb\n", line+" --user alice"+login+password); code != base.ExitRefused {
				t.Errorf("%s with the password %s: exit code %d: %s", line, password, code, said)
			}
		}
	}

	// AMQP has the same reply code for a queue with an exclusive consumer, where no permission would help.
	s.check(s.channel("root", "/", func(ch *amqp.Channel) error {
		_, err := ch.Consume("jobs", "", false, true, false, false, nil)
		s.fails("get jobs --follow --ack", base.ExitFailed, "exclusive")
		return err
	}))
}

func TestTimeoutEndsCommandsOfTheHTTPAPI(t *testing.T) {
	t.Parallel()
	address, _ := runBroker(t, nil)
	c := commands{t, address}
	for _, line := range []string{"queue list", "mirror list"} {
		c.must(line + " --timeout 5m")
		c.fails(line+" --timeout 1ns", base.ExitUnreachable, "")
	}
}
