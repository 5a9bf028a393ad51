package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// patch fixes a bug in a client library that makes its own tests fail at random against any broker, or replaces
// credentials that are built into the tests. The steps and assertions of a test are never patched.
type patch struct {
	module, file string
	old, new     string
	imports      string // a package that the new text needs, if any
}

// amqp091CallRace fixes Channel.call of amqp091-go 1.17, which sends a request before it reads the Go channels on which
// the reply arrives. If the broker answers with channel.close and automatic recovery replaces those channels in between,
// the call consumes the channel.open-ok of the recovery, and the recovery waits forever. On a busy machine this happens
// to a few percent of the failed calls.
var amqp091CallRace = &patch{
	module: "github.com/rabbitmq/amqp091-go", file: "channel.go",
	old: `	if err := ch.send(req); err != nil {
		return err
	}

	if req.wait() {
		ch.m.Lock()
		errors := ch.errors
		rpc := ch.rpc
		ch.m.Unlock()
`,
	new: `	var errors chan *Error
	var rpc chan message
	if req.wait() {
		ch.m.Lock()
		errors, rpc = ch.errors, ch.rpc
		ch.m.Unlock()
	}
	if err := ch.send(req); err != nil {
		return err
	}

	if req.wait() {
`,
}

// apply writes a patched copy of the module into dir. It returns the path of a go.mod file that uses the copy, for go
// test's -modfile flag.
func (p *patch) apply(ctx context.Context, s suite, dir string) (modfile string, err error) {
	original, err := moduleDir(ctx, s.module, s.pkg)
	if err != nil {
		return "", err
	}
	patched := filepath.Join(dir, "patched")
	if err := os.CopyFS(patched, os.DirFS(original)); err != nil {
		return "", err
	}
	file := filepath.Join(patched, p.file)
	source, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	if strings.Count(string(source), p.old) != 1 {
		return "", fmt.Errorf("the patch of %s does not apply: remove it if this version has the fix", p.module)
	}
	text := strings.Replace(string(source), p.old, p.new, 1)
	if p.imports != "" {
		text = strings.Replace(text, "import (", fmt.Sprintf("import (%q;", p.imports), 1)
	}
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return "", err
	}
	for name, suffix := range map[string]string{"go.sum": "", "go.mod": fmt.Sprintf("\nreplace %s => %q\n", p.module, patched)} {
		content, err := os.ReadFile(filepath.Join(s.module, name))
		if err != nil {
			return "", err
		}
		if err := os.WriteFile(filepath.Join(dir, name), append(content, suffix...), 0o600); err != nil {
			return "", err
		}
	}
	return filepath.Join(dir, "go.mod"), nil
}

// moduleDir returns the root directory of the library that contains pkg, in the version that the module in dir requires.
func moduleDir(ctx context.Context, dir, pkg string) (string, error) {
	list := exec.CommandContext(ctx, "go", "list", "-f", "{{.Module.Dir}}", pkg)
	list.Dir = dir
	out, err := list.Output()
	if err != nil {
		return "", fmt.Errorf("locating %s: %w", pkg, err)
	}
	return strings.TrimSpace(string(out)), nil
}
