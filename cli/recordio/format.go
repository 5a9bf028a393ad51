package recordio

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
)

// formatter returns the formatter that --format, or else --key-separator and --delimiter describe.
func formatter(c *cli.Context) (recordFormat, error) {
	layout := c.String("format")
	if !c.IsSet("format") && len(separatorFlags(c)) > 0 {
		layout = `%v\n`
		if c.IsSet("delimiter") {
			layout = "%v" + literal(c.String("delimiter"))
		}
		if c.IsSet("key-separator") {
			layout = "%k" + literal(c.String("key-separator")) + layout
		}
	}
	if ours, err := kgo.NewRecordFormatter(layout); err == nil {
		return ours.AppendRecord, nil
	}
	format, err := kcatFormat(layout)
	return format, base.AsUsage("--format", err)
}

// separatorFlags returns the given flags that set separators of the output. In a command that also reads input, flags
// of these names describe the input.
func separatorFlags(c *cli.Context) []string {
	return slices.DeleteFunc([]string{"key-separator", "delimiter"}, func(flag string) bool {
		return !c.IsSet(flag) || base.FindFlag(c.Command.Flags, "encoding") != nil
	})
}

// literal quotes a separator for use in a format.
func literal(separator string) string {
	var b strings.Builder
	for _, c := range []byte(unescape(separator)) {
		fmt.Fprintf(&b, `\x%02x`, c)
	}
	return b.String()
}

var formatName = regexp.MustCompile(`^(?i:(nd)?json[\w-]*|yaml|csv|raw|text|table|hex|base64|avro|protobuf)$`)

// checkFormat warns about output flags that have no effect. It refuses the name of a format, because the command would
// print that name for each record, and might then acknowledge the record.
func checkFormat(c *cli.Context) error {
	layout, ignored, winner := c.String("format"), separatorFlags(c), ""
	switch {
	case base.JSONOutput(c):
		winner = "-o json"
		if c.IsSet("format") {
			ignored = append(ignored, "format")
		}
	case !c.IsSet("format"):
		return nil
	case formatName.MatchString(layout):
		return base.Usagef(`--format expects a template such as '%%k %%v{hex}\n', or json, not %q`, layout)
	case strings.Contains(layout, "%T") && !strings.Contains(layout, "%T{"):
		if _, err := kgo.NewRecordFormatter(layout); err == nil {
			base.Notef(c, "in --format, %%T is the length of the topic's name; the timestamp is %%d")
		}
	}
	for _, flag := range ignored {
		base.Notef(c, "warning: --%s has no effect with %s", flag, cmp.Or(winner, "--format"))
	}
	return nil
}
