package cli

import (
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/operations"
)

// targetFlags choose what settings belong to.
func targetFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringSliceFlag{Name: "topic", Aliases: []string{"t"}, Usage: "of `TOPIC`; may be given several times"},
		&cli.StringSliceFlag{Name: "group", Aliases: []string{"g"}, Usage: "of consumer group `GROUP`; may be given several times"},
		&cli.IntSliceFlag{Name: "broker", Usage: "of the broker with the id `BROKER`; may be given several times"},
	}
}

// targetsOf reads targetFlags. Without one the result is empty.
func targetsOf(c *cli.Context) ([]operations.ConfigTarget, error) {
	var out []operations.ConfigTarget
	for _, f := range []struct {
		flag string
		kind kmsg.ConfigResourceType
	}{{"topic", kmsg.ConfigResourceTypeTopic}, {"group", kmsg.ConfigResourceTypeGroupConfig}} {
		for _, name := range c.StringSlice(f.flag) {
			if name == "" {
				return nil, usagef("--%s is empty", f.flag)
			}
			out = append(out, operations.ConfigTarget{Kind: f.kind, Name: name})
		}
	}
	for _, id := range c.IntSlice("broker") {
		out = append(out, operations.ConfigTarget{Kind: kmsg.ConfigResourceTypeBroker, Name: strconv.Itoa(id)})
	}
	return out, nil
}
