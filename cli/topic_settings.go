package cli

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/operations"
)

func configFlag(usage string) cli.Flag {
	return &cli.StringSliceFlag{Name: "config", Aliases: []string{"c"}, Usage: usage}
}

// keyValues reads k=v flags in the order given.
func keyValues(flag string, values []string) ([][2]string, error) {
	var out [][2]string
	for _, v := range values {
		key, value, ok := strings.Cut(v, "=")
		if !ok || key == "" {
			return nil, usagef("--%s wants KEY=VALUE, got %q", flag, v)
		}
		out = append(out, [2]string{key, value})
	}
	return out, nil
}

// topicSettings reads the settings of --config. Times and sizes may have units. It prints the resulting numbers on standard error.
func topicSettings(c *cli.Context) ([][2]string, error) {
	pairs, err := keyValues("config", c.StringSlice("config"))
	for i, kv := range pairs {
		if n, ok := operations.PlainSetting(kv[0], kv[1]); ok {
			pairs[i][1] = strconv.FormatInt(n, 10)
			fmt.Fprintf(c.App.ErrWriter, "%s=%s: %d\n", kv[0], kv[1], n)
		}
	}
	return pairs, err
}
