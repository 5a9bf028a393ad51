package serve

import (
	"io"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
)

func TestErrorsUseTheSpellingOfTheUser(t *testing.T) {
	for _, c := range []struct{ env, flag, start, advice string }{
		{"BALSA_LISTENERS=A://:1", "", "BALSA_LISTENERS :1:", "add BALSA_ADVERTISED_LISTENERS=A://HOST:1"},
		{"BALSA_GOSSIP_LISTEN=:1", "", "BALSA_GOSSIP_LISTEN :1:", "add BALSA_GOSSIP_ADVERTISE=HOST:1"},
		{"BALSA_LISTENERS=A://:1", "--set=listeners=A://:2", "listeners :2:", "add advertised.listeners=A://HOST:2"},
		{"BALSA_LISTENERS=A://:1", "--kafka-listen=:3", "--kafka-listen :3:", "add --kafka-advertise"},
		{"BALSA_ROCKETMQ_GATEWAY_PORT=1,2", "", "BALSA_ROCKETMQ_GATEWAY_PORT:", ""},
		{"BALSA_FIRST_USERS_LOCATION=spelling.go", "", "BALSA_FIRST_USERS_LOCATION=spelling.go:", ""},
		{"BALSA_CONFIG_FILE=missing", "", "BALSA_CONFIG_FILE:", ""},
		{"BALSA_SECURE=missing", "", "BALSA_SECURE missing:", ""},
		{"BALSA_CONTAINER_DEFAULTS=yes", "", "BALSA_CONTAINER_DEFAULTS must", ""},
		{
			"BALSA_CONTAINER_DEFAULTS=auto KAFKA_LISTENERS=A://:1 KAFKA_ADVERTISED_LISTENERS=B://b:1", "",
			"KAFKA_ADVERTISED_LISTENERS:", "; KAFKA_LISTENERS names",
		},
	} {
		t.Run(c.start, func(t *testing.T) {
			for variable := range strings.FieldsSeq(c.env) {
				name, value, _ := strings.Cut(variable, "=")
				t.Setenv(name, value)
			}
			app := &cli.App{Commands: ConfigCommands(), Writer: io.Discard, ErrWriter: io.Discard}
			err := app.RunContext(t.Context(), strings.Fields("balsa check "+c.flag))
			if base.ExitCode(err) != base.ExitUsage || !strings.HasPrefix(err.Error(), c.start) ||
				!strings.Contains(err.Error(), c.advice) {
				t.Errorf("got %v, want %q and %q", err, c.start, c.advice)
			}
		})
	}
}
