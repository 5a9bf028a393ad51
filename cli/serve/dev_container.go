package serve

import (
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"strings"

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

// inspectContainer sets p.image, and decides whether the brokers may open their ports.
func (p *devPlan) inspectContainer() error {
	if !container.Inside() {
		return nil
	}
	image, err := container.Inspect()
	if err != nil {
		return base.Usagef("%v", err)
	}
	image.IgnoreKafka("the command is dev")
	p.image = image
	static := maps.Clone(p.given)
	static["log.dirs"] = p.dir
	if p.secured == "" {
		if err := image.ReadAccount(static, p.wasSecured(image)); err != nil {
			return base.Usagef("%v", err)
		}
	}
	image.ReportUnused(static)
	switch {
	case p.secured == "":
		p.open = image.MayOpen(static, p.wasSecured(image))
	case !p.isGiven("listeners"):
		p.warn("with --secure, the ports stay on 127.0.0.1, where publishing does not reach them; " +
			"set --kafka-listen and --kafka-advertise")
	}
	for _, note := range image.Notes {
		if note.Level >= slog.LevelWarn {
			p.warn("%s", note.Text)
		} else {
			fmt.Fprintln(p.log, "balsa:", note.Text)
		}
	}
	return nil
}

// wasSecured reports whether the cluster has run with --secure, or with security settings.
func (p *devPlan) wasSecured(image *container.Container) bool {
	for id := 1; id <= p.size; id++ {
		if image.WasSecured(p.brokerDir(id)) {
			return true
		}
	}
	return exists(filepath.Join(p.dir, "secure"))
}

// openPorts applies the image's open defaults to the settings of a broker, and reports them once.
func (p *devPlan) openPorts(id int, static map[string]string) {
	opened := strings.Join(p.image.OpenDev(static, p.given), " ")
	if _, reported := p.reported.LoadOrStore(opened, true); !reported && opened != "" {
		fmt.Fprintf(p.log, "balsa: broker %d opened %s: %s\n", id, p.image.Authentication(), opened)
	}
}
