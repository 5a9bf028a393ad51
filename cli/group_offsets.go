package cli

import (
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/operations"
)

func selectedPartitions(c *cli.Context) (operations.WantedTopics, error) {
	w := operations.WantedTopics{}
	for _, s := range c.StringSlice("topic") {
		name, parts, ok := strings.Cut(s, ":")
		if name == "" {
			return nil, usagef("--topic is TOPIC or TOPIC:PARTITION,..., not %q", s)
		}
		if !ok {
			w[name] = []int32{}
			continue
		}
		if had, all := w[name]; all && len(had) == 0 {
			continue
		}
		for p := range strings.SplitSeq(parts, ",") {
			n, err := strconv.ParseInt(p, 10, 32)
			if err != nil || n < 0 {
				return nil, usagef("--topic is TOPIC or TOPIC:PARTITION,..., not %q", s)
			}
			w[name] = append(w[name], int32(n))
		}
	}
	return w, nil
}
