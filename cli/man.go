package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
)

// manCommand prints balsa.1 for `make man` and `make dist`. All knowledge is in the commands, so the page never goes stale.
func manCommand() *cli.Command {
	return &cli.Command{
		Name: "__man", Hidden: true,
		Action: func(c *cli.Context) error {
			_, err := io.WriteString(c.App.Writer, manPage(c.App))
			return err
		},
	}
}

const manAbout = `Balsa is a replicated log broker: Kafka clients talk to it unchanged. Each partition is a Raft group, and acknowledged
means on disk at a majority. One binary is the broker and the command line; there is nothing else to run.`

const manEnvironment = `BALSA_BROKERS is the default of --brokers, BALSA_CLIENT_CONFIG of --client-config, BALSA_OUTPUT of --output. A broker takes every setting from BALSA_NAME, with _ for
each dot of the setting's name: BALSA_NUM_PARTITIONS=3 is num.partitions, BALSA_JOIN is balsa.join. BALSA_CONFIG_FILE is
--config-file, BALSA_SECURE is --secure, BALSA_MEMORY_LIMIT is --memory-limit. An unknown BALSA_* variable is an error.`

const manFiles = `The packages put the broker's settings into /etc/balsa/balsa.yaml and its data into /var/lib/balsa. Without them the data
is in ./balsa-data, and there is no file of settings.`

// manPage is the manual page of all visible commands, in the man(7) macros. It has no date, so that equal commands give equal
// bytes.
func manPage(app *cli.App) string {
	var b strings.Builder
	fmt.Fprintf(&b, ".TH BALSA 1 \"\" \"%s\" \"Balsa\"\n", roff("balsa "+Version))
	fmt.Fprintf(&b, ".SH NAME\nbalsa \\- %s\n", roff(app.Usage))
	b.WriteString(".SH SYNOPSIS\n.B balsa\n.I COMMAND\n[\\fIFLAGS\\fR] [\\fIARGUMENTS\\fR]\n.PP\nFlags may stand before or after the arguments.\n")
	section := func(title, text string) { fmt.Fprintf(&b, ".SH %s\n%s\n", title, roff(text)) }
	section("DESCRIPTION", manAbout)
	b.WriteString(".SH COMMANDS\n")
	manCommands(&b, "balsa", app.Commands)
	b.WriteString(".SH EXIT STATUS\n")
	for code := range strings.SplitSeq(strings.ReplaceAll(base.ExitCodeHelp, "\n", "·"), "·") {
		if number, meaning, ok := strings.Cut(strings.TrimSpace(code), " "); ok {
			fmt.Fprintf(&b, ".TP\n.B %s\n%s\n", number, roff(meaning))
		}
	}
	section("ENVIRONMENT", manEnvironment)
	section("FILES", manFiles)
	return b.String()
}

func manCommands(b *strings.Builder, path string, commands []*cli.Command) {
	for _, c := range commands {
		if c.Hidden {
			continue
		}
		name := path + " " + c.Name
		fmt.Fprintf(b, ".SS %s\n", roff(strings.TrimSpace(name+" "+c.ArgsUsage)))
		fmt.Fprintf(b, "%s.\n", roff(c.Usage))
		if len(c.Aliases) > 0 {
			fmt.Fprintf(b, "Also: %s.\n", roff(strings.Join(c.Aliases, ", ")))
		}
		if c.Description != "" {
			// Filled up to the examples, which keep their lines.
			text, examples, found := strings.Cut(c.Description, "Examples:\n")
			for paragraph := range strings.SplitSeq(strings.TrimSpace(text), "\n\n") {
				if paragraph != "" {
					fmt.Fprintf(b, ".PP\n%s\n", roff(paragraph))
				}
			}
			if found {
				fmt.Fprintf(b, ".PP\nExamples:\n.PP\n.nf\n%s\n.fi\n", roff(strings.TrimRight(examples, "\n")))
			}
		}
		for _, f := range c.VisibleFlags() {
			names, usage, _ := strings.Cut(flagHelp(f), "\t")
			fmt.Fprintf(b, ".TP\n.B %s\n%s\n", roff(strings.TrimSpace(names)), roff(usage))
		}
		manCommands(b, name, c.Subcommands)
	}
}

// roff makes a text plain to the formatter: a backslash is one, a hyphen can be pasted, no line is taken for a request.
func roff(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, `"`, `\(dq`).Replace(text)
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		if strings.HasPrefix(line, ".") {
			lines[i] = `\&` + line
		}
	}
	return strings.Join(lines, "\n")
}
