package cli

import (
	"bytes"
	"os/exec"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
)

// The page has every visible command, flag and exit code. If groff is installed, it reports no warnings.
func TestManPage(t *testing.T) {
	var out bytes.Buffer
	if code := Run(t.Context(), []string{"balsa", "__man"}, strings.NewReader(""), &out, &out); code != base.ExitOK {
		t.Fatalf("exit code %d: %s", code, out.String())
	}
	page := out.String()
	flags := 0
	eachLeaf(testApp().Commands, nil, func(path []string, c *cli.Command) {
		_, section, ok := strings.Cut(page, "\n.SS "+roff(strings.TrimSpace("balsa "+strings.Join(path, " ")+" "+c.ArgsUsage))+"\n")
		section, _, _ = strings.Cut(section, "\n.SS ")
		if !ok || !strings.Contains(section, roff(c.Usage)) {
			t.Errorf("no section about balsa %s", strings.Join(path, " "))
		}
		for _, f := range c.VisibleFlags() {
			flags++
			if !strings.Contains(section, `\-\-`+strings.ReplaceAll(f.Names()[0], "-", `\-`)) {
				t.Errorf("balsa %s: --%s is not in its section", strings.Join(path, " "), f.Names()[0])
			}
		}
	})
	if flags < 100 {
		t.Errorf("only %d flags were looked for", flags)
	}
	for _, code := range []string{"0", "1", "2", "3", "4", "5", "6", "130"} {
		if !strings.Contains(page, "\n.B "+code+"\n") {
			t.Errorf("exit code %s is missing", code)
		}
	}
	for line := range strings.SplitSeq(page, "\n") {
		if strings.HasPrefix(line, "'") || strings.Contains(line, "__") {
			t.Errorf("line %q", line)
		}
	}
	formatter, err := exec.LookPath("groff")
	if err != nil {
		t.Log("groff is not here: the page was not formatted")
		return
	}
	cmd := exec.CommandContext(t.Context(), formatter, "-man", "-Tutf8", "-ww", "-z", "-K", "utf8")
	cmd.Stdin = strings.NewReader(page)
	if b, err := cmd.CombinedOutput(); err != nil || len(b) > 0 {
		t.Errorf("groff: %v\n%s", err, b)
	}
}
