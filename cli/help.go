package cli

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
)

const (
	helpIndent = "   "
	// nameWidth is the maximum length of a flag or command name whose description starts on the same line. The
	// description of a longer name starts on the next line.
	nameWidth = 26

	appHint = "Run balsa COMMAND --help for details and examples. Flags may appear before or after the arguments."
)

func init() {
	cli.FlagStringer = flagHelp
	cli.HelpPrinter = func(w io.Writer, _ string, about any) {
		text := ""
		switch a := about.(type) {
		case *cli.App:
			text = appHelp(a)
		case *cli.Command:
			text = commandHelp(a)
		}
		_, _ = io.WriteString(w, text)
	}
}

func appHelp(a *cli.App) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s\n\nUSAGE:\n%s\n\nCOMMANDS:\n", a.Name, a.Usage, helpIndent+a.UsageText)
	writeCommands(&b, a.VisibleCommands())
	hint := base.WrapText(appHint, base.PageWidth, helpIndent)
	fmt.Fprintf(&b, "\n%s\n\nEXIT CODES:\n%s", hint, base.ExitCodeHelp)
	return b.String()
}

func commandHelp(c *cli.Command) string {
	var b strings.Builder
	usage := c.HelpName
	if len(c.Subcommands) > 0 {
		usage += " COMMAND"
	}
	if len(c.VisibleFlags()) > 0 {
		usage += " [FLAGS]"
	}
	fmt.Fprintf(&b, "%s\n\nUSAGE:\n%s\n", base.WrapText(c.HelpName+": "+c.Usage, base.PageWidth, ""), helpIndent+strings.TrimSpace(usage+" "+c.ArgsUsage))
	if len(c.Subcommands) > 0 {
		b.WriteString("\nCOMMANDS:\n")
		writeCommands(&b, c.Subcommands)
	}
	if c.Description != "" {
		fmt.Fprintf(&b, "\n%s\n", wrapDescription(c.Description, helpIndent))
	}
	if flags := c.VisibleFlags(); len(flags) > 0 {
		b.WriteString("\nFLAGS:\n")
		var rows [][2]string
		for _, f := range flags {
			name, text, _ := strings.Cut(flagHelp(f), "\t")
			rows = append(rows, [2]string{name, text})
		}
		writeRows(&b, rows)
	}
	return b.String()
}

func writeCommands(b *strings.Builder, commands []*cli.Command) {
	var rows [][2]string
	for _, c := range commands {
		if !c.Hidden {
			rows = append(rows, [2]string{strings.Join(c.Names(), ", "), c.Usage})
		}
	}
	writeRows(b, rows)
}

// writeRows writes names and their descriptions in two columns.
func writeRows(b *strings.Builder, rows [][2]string) {
	wide := 0
	for _, r := range rows {
		if n := len(r[0]); n <= nameWidth {
			wide = max(wide, n)
		}
	}
	column := strings.Repeat(" ", len(helpIndent)+wide+2)
	for _, r := range rows {
		text := base.WrapText(r[1], base.PageWidth, column)
		if len(r[0]) > wide {
			fmt.Fprintf(b, "%s%s\n%s\n", helpIndent, r[0], text)
			continue
		}
		fmt.Fprintf(b, "%s%-*s  %s\n", helpIndent, wide, r[0], strings.TrimPrefix(text, column))
	}
}

// flagHelp returns the help of a flag: its names and value placeholder, a tab, and its description.
func flagHelp(f cli.Flag) string {
	d, ok := f.(cli.DocGenerationFlag)
	if !ok {
		return ""
	}
	var short, long []string
	for _, n := range f.Names() {
		if len(n) == 1 {
			short = append(short, "-"+n)
		} else {
			long = append(long, "--"+n)
		}
	}
	value, usage := placeholder(d.GetUsage())
	left := strings.Join(append(short, long...), ", ")
	if len(short) == 0 {
		left = "    " + left
	}
	if d.TakesValue() {
		if value == "" {
			value = strings.ToUpper(long[0][2:])
			if i := strings.LastIndexByte(value, '-'); i >= 0 {
				value = value[i+1:]
			}
		}
		left += " " + value
	}
	if text := d.GetDefaultText(); d.TakesValue() && text != "" && text != `""` && text != "0" && text != "0s" && text != "false" {
		if unquoted, err := strconv.Unquote(text); err == nil {
			text = unquoted
		}
		usage += " (default: " + text + ")"
	}
	if s, ok := f.(cli.DocGenerationSliceFlag); ok && s.IsSliceFlag() {
		usage += " (repeatable)"
	}
	if env := d.GetEnvVars(); len(env) > 0 {
		usage += " [$" + env[0] + "]"
	}
	if r, ok := f.(cli.RequiredFlag); ok && r.IsRequired() {
		usage += " (required)"
	}
	return left + "\t" + usage
}

// placeholder returns the backquoted word of a usage text, which names the flag's value, and the text without the
// backquotes.
func placeholder(usage string) (value, text string) {
	before, rest, ok := strings.Cut(usage, "`")
	if !ok {
		return "", usage
	}
	value, after, ok := strings.Cut(rest, "`")
	if !ok {
		return "", usage
	}
	return value, before + value + after
}

// wrapDescription wraps the description of a command. Lines that begin with a space are examples or tables, and stay
// unchanged if they fit. All other lines form paragraphs.
func wrapDescription(text, indent string) string {
	var out, paragraph []string
	end := func() {
		if len(paragraph) > 0 {
			out = append(out, base.WrapText(strings.Join(paragraph, " "), base.PageWidth, indent))
			paragraph = nil
		}
	}
	for line := range strings.SplitSeq(strings.TrimRight(text, "\n"), "\n") {
		switch {
		case strings.HasPrefix(line, " "):
			end()
			out = append(out, wrapExample(indent+line))
		case line == "":
			end()
			out = append(out, "")
		case strings.HasSuffix(line, ":"):
			paragraph = append(paragraph, line)
			end()
		default:
			paragraph = append(paragraph, line)
		}
	}
	end()
	return strings.Join(out, "\n")
}

// wrapExample wraps an example that is too long for one line. A trailing shell comment moves above the command, and the
// command is continued with backslashes.
func wrapExample(line string) string {
	if utf8.RuneCountInString(line) <= base.PageWidth {
		return line
	}
	command := strings.TrimLeft(line, " ")
	indent := line[:len(line)-len(command)]
	var b strings.Builder
	command, remark, found := strings.Cut(command, "  # ")
	if found {
		b.WriteString(base.WrapText(remark, base.PageWidth, indent+"# ") + "\n")
	}
	b.WriteString(indent)
	column := len(indent)
	for i, word := range shellWords(command) {
		n := utf8.RuneCountInString(word)
		switch {
		case i == 0:
		case column+1+n > base.PageWidth-len(` \`):
			b.WriteString(" \\\n" + indent + "  ")
			column = len(indent) + 2
		default:
			b.WriteByte(' ')
			column++
		}
		b.WriteString(word)
		column += n
	}
	return b.String()
}

// shellWords splits a command line at spaces outside single quotes.
func shellWords(line string) (words []string) {
	quoted := false
	for word := range strings.SplitSeq(line, " ") {
		if quoted {
			words[len(words)-1] += " " + word
		} else {
			words = append(words, word)
		}
		quoted = quoted != (strings.Count(word, "'")%2 == 1)
	}
	return words
}
