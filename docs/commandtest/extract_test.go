package commandtest

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/yuin/goldmark"
	"github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/extension"
	"github.com/yuin/goldmark/text"
)

// A command is a shell command line from a page.
type command struct {
	line   string
	inline bool   // It is part of a sentence or a table, not of a code block.
	output string // The lines that follow a "$ " prompt. If there are none, the output is not compared.
}

// extract returns the commands of a Markdown page that call balsa or kcat, in order.
func extract(page []byte) []command {
	other := func(c command) bool { return len(c.balsaCalls()) == 0 && !c.usesKcat() }
	return slices.DeleteFunc(extractAll(page), other)
}

// extractAll returns every line of code on a page, except for its files, as if it were a command.
func extractAll(page []byte) []command {
	page = fileBlock.ReplaceAll(page, nil)
	var all []command
	root := goldmark.New(goldmark.WithExtensions(extension.Table)).Parser().Parse(text.NewReader(page))
	_ = ast.Walk(root, func(n ast.Node, entering bool) (ast.WalkStatus, error) {
		if !entering {
			return ast.WalkContinue, nil
		}
		switch n.Kind() {
		case ast.KindCodeBlock, ast.KindFencedCodeBlock:
			all = append(all, blockCommands(string(n.Lines().Value(page)))...)
		case ast.KindCodeSpan:
			var span strings.Builder
			for c := n.FirstChild(); c != nil; c = c.NextSibling() {
				span.Write(c.(*ast.Text).Value(page))
			}
			all = append(all, command{line: normalize(span.String()), inline: true})
		}
		return ast.WalkContinue, nil
	})
	return all
}

// blockCommands treats every line of a code block as a command, except for output that follows a "$ " prompt.
func blockCommands(block string) []command {
	var all []command
	transcript := false
	for line := range strings.Lines(strings.ReplaceAll(block, "\\\n", " ")) {
		line, prompt := strings.CutPrefix(line, "$ ")
		if transcript && !prompt {
			all[len(all)-1].output += line
			continue
		}
		transcript = prompt
		all = append(all, command{line: normalize(line)})
	}
	return all
}

var shellWord = regexp.MustCompile(`(?:'[^']*'|"[^"]*"|[^\s'"])+`)

// words splits a command line at unquoted white space, and drops a trailing comment. The words keep their quotes.
func words(line string) []string {
	all := shellWord.FindAllString(line, -1)
	if i := slices.Index(all, "#"); i >= 0 {
		return all[:i]
	}
	return all
}

func normalize(line string) string { return strings.Join(words(line), " ") }

func isOperator(word string) bool {
	return slices.Contains([]string{"|", "&&", "||", ">", ">>", "<"}, word)
}

// balsaCalls returns the arguments of each call of balsa in the command, including calls through sudo or a container.
func (c command) balsaCalls() [][]string {
	var calls [][]string
	all := words(c.line)
	for i, word := range all {
		startsCommand := i == 0 || isOperator(all[i-1]) || (i >= 2 && all[i-2] == "-u")
		if !(word == "balsa" && startsCommand) && word != "/balsa" && word != "balsa:latest" {
			continue
		}
		args := all[i+1:]
		if end := slices.IndexFunc(args, isOperator); end >= 0 {
			args = args[:end]
		}
		if len(args) > 0 {
			calls = append(calls, args)
		}
	}
	return calls
}

func (c command) usesKcat() bool { return !c.inline && slices.Contains(words(c.line), "kcat") }

func TestExtract(t *testing.T) {
	const page = "Run `balsa topic\nlist`, not `balsa` or `balsa.version`.\n\n" +
		"    $ balsa consume t  # a comment\n    balsa is output here\n    $ ls\n\n" +
		"1. A step:\n\n" +
		"       sudo -u balsa balsa cluster recover \\\n         --data-dir '# d'\n" +
		"       sudo systemctl start balsa\n\n" +
		"| a |\n|---|\n| `echo x \\| balsa produce t` |\n"
	want := []command{
		{line: "balsa topic list", inline: true},
		{line: "balsa consume t", output: "balsa is output here\n"},
		{line: "sudo -u balsa balsa cluster recover --data-dir '# d'"},
		{line: "echo x | balsa produce t", inline: true},
	}
	if got := extract([]byte(page)); !slices.Equal(got, want) {
		t.Errorf("got %+v\nwant %+v", got, want)
	}
}
