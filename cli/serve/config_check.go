package serve

import (
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/server"
)

func configCheckCommand() *cli.Command {
	return &cli.Command{
		Name: "check", Usage: "validate a broker's configuration without starting it",
		Description: `Checks the configuration file, environment and flags, and reads the keys, certificates and
other files that the settings refer to. If everything is valid, it exits with 0. Otherwise it lists the errors and
exits with 2. Success prints "valid" at a terminal, and the fixed word "sound" for scripts.

--production also tests the items of the manual's production checklist that concern one broker, and exits with 6 if
an item has failed or is unknown. Run it on the broker's machine, with the broker's user, limits and flags.

Examples:
  balsa config check --config-file balsa.yaml
  balsa config check --config-file balsa.yaml --production
  balsa config check --set num.partitions=3 --kafka-listen 0.0.0.0:9092 --kafka-advertise broker-1:9092`,
		Flags:  append(serveFlags(), base.ProductionFlag(), base.SkipFlag(), memoryLimitFlag(), base.OutputFlag()),
		Action: configCheck,
	}
}

func configCheck(c *cli.Context) error {
	if err := base.CheckSkipped(c); err != nil {
		return err
	}
	s, err := loadServe(c)
	if err != nil {
		return err
	}

	// These errors would stop the broker, or lock its clients out.
	mistakes, unread := server.CheckFiles(s.Broker)
	for _, ignored := range s.Ignored() {
		mistakes = append(mistakes, ignored)
	}
	if len(mistakes) > 0 {
		return s.explain(base.Usagef("%v", errors.Join(mistakes...)))
	}
	printWarnings(c, s, unread)

	if c.Bool("production") {
		limit, err := memoryLimit(c)
		if err != nil {
			return err
		}
		return base.ShowChecklist(c, server.CheckMachine(c.Context, s.Broker, limit))
	}
	return base.ShowText(c, map[string]bool{"valid": true}, func(w io.Writer) error {
		verdict := "sound" // scripts check for this exact word
		if base.IsTerminal(w) {
			verdict = "valid"
		}
		_, err := fmt.Fprintln(w, verdict)
		return err
	})
}

// printWarnings prints what is doubtful about a valid configuration, and the files that could not be read.
func printWarnings(c *cli.Context, s settings, unread []error) {
	for _, note := range s.image.Notes {
		fmt.Fprintln(c.App.ErrWriter, note.Text)
	}
	for _, err := range unread {
		fmt.Fprintln(c.App.ErrWriter, "not checked:", err)
	}
	for _, name := range s.Unused() {
		fmt.Fprintf(c.App.ErrWriter, "%s is one of Kafka's settings that have no effect in Balsa\n", name)
	}
	for _, warning := range server.LoopbackNames(c.Context, s.Broker, net.DefaultResolver.LookupNetIP) {
		fmt.Fprintln(c.App.ErrWriter, s.respell(warning))
	}
}
