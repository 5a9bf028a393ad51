package compose

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// A new image replaces the containers of a running cluster one after the other, and each time the cluster is whole before the next one.
func TestUp(t *testing.T) {
	const (
		all   = "compose up -d\n"
		whole = "balsa cluster status --check --wait\n"
	)
	rolling := "compose up -d --no-deps broker-1\n" + whole + "compose up -d --no-deps broker-2\n" + whole + "compose up -d --no-deps broker-3\n" + whole + all
	for name, c := range map[string]struct {
		status string // exit code of the first balsa cluster status --check
		want   string
	}{
		"nothing runs":                {"5", all},
		"all is well":                 {"0", rolling},
		"a broker of the old is down": {"6", "compose up -d --no-recreate\n" + whole + rolling},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			log := filepath.Join(dir, "log")
			write := func(name, script string) string {
				path := filepath.Join(dir, name)
				if err := os.WriteFile(path, []byte("#!/usr/bin/env bash\n"+script), 0o700); err != nil {
					t.Fatal(err)
				}
				return path
			}
			cmd := exec.CommandContext(t.Context(), "bash", "up.sh")
			cmd.Env = append(os.Environ(), "LOG="+log, "STATUS="+c.status,
				"COMPOSE="+write("compose", `[[ $* == *" ps "* ]] || echo "compose $*" >>"$LOG"`),
				"BALSA="+write("balsa", `case "$*" in
*--wait*--brokers*) echo "balsa cluster status --check --wait" >>"$LOG" ;;
"cluster status"*) exit "$STATUS" ;;
esac`))
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			got, err := os.ReadFile(log)
			if err != nil || string(got) != c.want {
				t.Errorf("%v\n%s\nwant\n%s", err, got, strings.TrimSpace(c.want))
			}
		})
	}
}

// A fourth broker from an earlier run is replaced together with the others, also without PROFILES=scale. Otherwise SECURE=1 would shut it out.
func TestUpIncludesARunningFourthBroker(t *testing.T) {
	for nodes, waits := range map[string]bool{`"id": 3, "id": 4,`: true, `"id": 3,`: false} {
		dir := t.TempDir()
		log := filepath.Join(dir, "log")
		for name, script := range map[string]string{
			"compose": `case "$*" in *"ps -q broker-4") echo 1234 ;; *" ps "*) ;; *) echo "compose $*" >>"$LOG" ;; esac`,
			"balsa":   `case "$*" in "cluster status"*) exit 7 ;; "cluster nodes"*) echo "$NODES" ;; *) echo "$*" >>"$LOG" ;; esac`,
		} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/usr/bin/env bash\n"+script), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		cmd := exec.CommandContext(t.Context(), "bash", "up.sh")
		cmd.Env = append(os.Environ(), "LOG="+log, "NODES="+nodes, "COMPOSE="+filepath.Join(dir, "compose"), "BALSA="+filepath.Join(dir, "balsa"))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		got, err := os.ReadFile(log)
		if err != nil || !strings.HasPrefix(string(got), "compose --profile scale up -d\n") || strings.Contains(string(got), "health --http 127.0.0.1:19647") != waits {
			t.Errorf("with the brokers %s: %v\n%s", nodes, err, got)
		}
	}
}
