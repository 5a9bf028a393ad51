package compose

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit/conda"
)

func TestCompose1AcceptsEveryFile(t *testing.T) {
	for _, program := range []string{"docker-compose", "/usr/bin/docker-compose"} {
		version, _ := exec.CommandContext(t.Context(), program, "version", "--short").Output()
		if strings.HasPrefix(string(version), "1.29") {
			acceptsEveryFile(t, program)
			return
		}
	}
	t.Skip("docker-compose 1.29 is not installed")
}

func TestCompose5AcceptsEveryFile(t *testing.T) {
	acceptsEveryFile(t, filepath.Join(conda.Bin(t, "docker-compose==5.5.1"), "docker-compose"))
}

func acceptsEveryFile(t *testing.T, program string) {
	check := func(input, args string) {
		cmd := exec.CommandContext(t.Context(), program, strings.Fields(args+" config --quiet")...)
		cmd.Dir, cmd.Stdin = "../..", strings.NewReader(input)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s\n%s", args, err, out, input)
		}
	}
	const cluster = "--profile scale --profile watch -f docker-compose.yml"
	check("", cluster)
	check("", cluster+" -f deploy/compose/secure.yml")
	for _, snippet := range manualSnippets(t) {
		check(snippet, "-f -")
	}
}

// manualSnippets returns the compose files that the README and the manual show, in fenced or indented blocks.
func manualSnippets(t *testing.T) (snippets []string) {
	pages, err := filepath.Glob("../../docs/*.md")
	must(t, err)
	block := regexp.MustCompile("(?m)^services:\n[^`]*|^    services:\n(    .*\n|\n)*")
	for _, page := range append(pages, "../../README.md") {
		text, err := os.ReadFile(page)
		must(t, err)
		snippets = append(snippets, block.FindAllString(string(text), -1)...)
	}
	if len(snippets) == 0 {
		t.Error("the manual shows no compose file")
	}
	slices.Sort(snippets)
	return slices.Compact(snippets)
}

// In a fresh clone, one service builds the image for all brokers, under a name that make image also uses.
func TestOneServiceProvidesTheImage(t *testing.T) {
	services := load(t, "scale").Services
	image := services["broker-1"].Image
	for name, s := range services {
		if first := name == "broker-1"; (s.Build != nil) != first || (s.PullPolicy == "never") == first || s.Image != image {
			t.Errorf("%s: image %s, build %v, pull policy %q", name, s.Image, s.Build, s.PullPolicy)
		}
	}
	out, err := exec.CommandContext(t.Context(), "make", "-n", "-C", "../..", "image").CombinedOutput()
	if err != nil || !strings.Contains(string(out), image) {
		t.Errorf("make image does not build %s: %v\n%s", image, err, out)
	}
}
