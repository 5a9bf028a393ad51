package serve

import (
	"log/slog"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/container"
)

// devDir returns the directory with the data of all brokers of balsa dev.
func devDir(c *cli.Context) string {
	if container.Inside() && !c.IsSet("data-dir") {
		if image, err := container.Inspect(); err == nil { // inspectContainer reports the error.
			return image.DevDir(c.String("data-dir"))
		}
	}
	return c.String("data-dir")
}

// inspectContainer sets p.openIn if the brokers may open their ports.
func (p *devPlan) inspectContainer() error {
	if !container.Inside() {
		return nil
	}
	image, err := container.Inspect()
	if err != nil {
		return base.Usagef("%v", err)
	}
	image.IgnoreKafka("the command is dev")
	switch {
	case p.secured == "" && image.MayOpen(p.given):
		p.openIn = image
	case p.secured != "" && !p.isGiven("listeners"):
		p.warn("with --secure, the ports stay on 127.0.0.1, where publishing does not reach them; " +
			"set --kafka-listen and --kafka-advertise")
	}
	for _, note := range image.Notes {
		if note.Level >= slog.LevelWarn {
			p.warn("%s", note.Text)
		}
	}
	return nil
}
