package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
)

// manCommand prints balsa.1 for `make man` and `make dist`. The page is generated from the commands, so it is always
// current.
func manCommand() *cli.Command {
	return &cli.Command{
		Name: "__man", Hidden: true,
		Action: func(c *cli.Context) error {
			_, err := io.WriteString(c.App.Writer, manPage(c.App))
			return err
		},
	}
}

const manAbout = `Balsa is a replicated message broker. Kafka clients and AMQP (RabbitMQ) clients connect to it
unchanged, and can exchange messages with each other. It stores topics, queues and streams in partitions, each of which
is a Raft group. By default, a write is acknowledged once it is on disk on a majority of the replicas. One binary
contains both the broker and these commands, and needs no other service.`

const manEnvironment = `BALSA_BROKERS sets the default of --brokers, and BALSA_CLIENT_CONFIG that of --client-config.
BALSA_PROFILE selects a profile instead. A
broker reads each setting from a variable with the prefix BALSA_ and an underscore for each dot: BALSA_NUM_PARTITIONS
sets num.partitions, and BALSA_JOIN sets balsa.join. BALSA_CONFIG_FILE, BALSA_SECURE and BALSA_MEMORY_LIMIT set
--config-file, --secure and --memory-limit. A broker rejects unknown BALSA_* variables.`

const manFiles = `The operating system packages keep the broker's settings in /etc/balsa/balsa.yaml and its data in
/var/lib/balsa. Otherwise, the data is in ./balsa-data and there is no default configuration file.`

// manPage returns the manual page of all visible commands in man(7) format. It omits the date, so that builds are
// reproducible.
func manPage(app *cli.App) string {
	var b strings.Builder
	fmt.Fprintf(&b, ".TH BALSA 1 \"\" \"%s\" \"Balsa\"\n", roff("balsa "+Version))
	fmt.Fprintf(&b, ".SH NAME\nbalsa \\- %s\n", roff(app.Usage))
	b.WriteString(".SH SYNOPSIS\n.B balsa\n.I COMMAND\n[\\fIFLAGS\\fR] [\\fIARGUMENTS\\fR]\n.PP\n" +
		"Flags may appear before or after the arguments.\n")
	section := func(title, text string) { fmt.Fprintf(&b, ".SH %s\n%s\n", title, roff(text)) }
	section("DESCRIPTION", manAbout)
	b.WriteString(".SH COMMANDS\n")
	manCommands(&b, "balsa", app.Commands)
	b.WriteString(".SH EXIT STATUS\n")
	for code := range strings.Lines(base.ExitCodeHelp) {
		if number, meaning, ok := strings.Cut(strings.TrimSpace(code), " "); ok {
			fmt.Fprintf(&b, ".TP\n.B %s\n%s\n", number, roff(strings.TrimSpace(meaning)))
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
			// Paragraphs are reflowed, while tables and examples keep their line breaks.
			text, examples, found := strings.Cut(c.Description, "Examples:\n")
			for paragraph := range strings.SplitSeq(strings.TrimSpace(text), "\n\n") {
				if strings.HasPrefix(paragraph, " ") {
					fmt.Fprintf(b, ".PP\n.nf\n%s\n.fi\n", roff(paragraph))
				} else if paragraph != "" {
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

// roff escapes text for the roff formatter, so that backslashes and hyphens print literally and no line is interpreted
// as a formatting command.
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
