package compose

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// scripted maps programs to scripts that log the calls which change or await something, and answer from variables.
var scripted = map[string]string{
	"compose": `case " $* " in
*" ps -q broker-4 ") echo "$FOURTH" ;;
*" ps "*) ;;
*" run "*) [ -z "$PROBE" ] || { echo "$PROBE"; exit 2; } ;;
*) echo "$*" >>log ;;
esac`,
	"docker": `[ "$1" = pull ] && echo "$*" >>log`,
	"balsa": `case "$*" in
"cluster status"*"--timeout ${SLOW:-never}") echo "a status page"; exit 6 ;;
"cluster status"*--wait*) echo healthy >>log ;;
"cluster status"*) exit "${STATUS:-5}" ;;
"cluster nodes"*) echo "$NODES" ;;
"health --live"*:19645) exit 5 ;;
"health --live"*) ;;
health*) [ -e asked ] || { touch asked; echo "balsa: not ready: no controller is known"; exit 6; } ;;
esac`,
}

// A running cluster is healthy before each of its containers is replaced, and nothing starts if its security is unknown.
func TestUp(t *testing.T) {
	const (
		all     = "up -d; healthy; "
		rolling = "healthy; up -d --no-deps broker-1; healthy; up -d --no-deps broker-2; healthy; " +
			"up -d --no-deps broker-3; healthy; " + all
	)
	script, err := filepath.Abs("up.sh")
	must(t, err)
	for name, c := range map[string]struct{ env, calls, says string }{
		"nothing runs":         {"STATUS=5", all, "Waiting for broker 1: not ready: no controller is known"},
		"a replica lags":       {"SLOW=5s", all, "are in sync.\nKafka:"},
		"all is well":          {"STATUS=0", rolling, "export BALSA_BROKERS=127.0.0.1:19092,127.0.0.1:19093,"},
		"a broker is down":     {"STATUS=6", "up -d --no-deps broker-2; " + rolling, "amqp://127.0.0.1:19092/"},
		"a fourth broker runs": {"FOURTH=1234", "--profile scale " + all, "127.0.0.1:19878;127.0.0.1:19879\n"},
		"a member is missing":  {`NODES="id": 4,`, "up -d; --profile scale up -d --no-deps broker-4; healthy; ", ":19095"},
		"a registry's image":   {"CLUSTER_IMAGE=example/balsa", "pull example/balsa; " + all, "ready"},
		"security is off":      {"SECURE=False", all, "console: http://"},
		"an invalid value":     {"SECURE=maybe", "", "SECURE must be 1 or 0"},
		"the probe fails":      {"PROBE=no engine", "", "no engine"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for program, text := range scripted {
				must(t, os.WriteFile(filepath.Join(dir, program), []byte("#!/bin/sh\n"+text), 0o700))
			}
			cmd := exec.CommandContext(t.Context(), "bash", script)
			cmd.Dir = dir
			cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "COMPOSE=compose", "BALSA=balsa", c.env}
			out, err := cmd.CombinedOutput()
			if (err != nil) != (c.calls == "") || !strings.Contains(string(out), c.says) {
				t.Errorf("%v\n%s", err, out)
			}
			log, _ := os.ReadFile(filepath.Join(dir, "log"))
			if got := strings.ReplaceAll(string(log), "\n", "; "); got != c.calls {
				t.Errorf("got  %s\nwant %s", got, c.calls)
			}
		})
	}
}

func TestDownDeletesVolumesOnlyOnRequest(t *testing.T) {
	for value, deletes := range map[string]bool{"": false, "0": false, "no": false, "1": true} {
		out, err := exec.CommandContext(t.Context(), "make", "-n", "-C", "../..", "down", "V="+value).CombinedOutput()
		if err != nil || strings.Contains(string(out), "--volumes") != deletes {
			t.Errorf("V=%s: %v\n%s", value, err, out)
		}
	}
}

func TestShellcheck(t *testing.T) {
	if _, err := exec.LookPath("shellcheck"); err != nil {
		t.Skip("shellcheck is not installed")
	}
	cmd := exec.CommandContext(t.Context(), "shellcheck",
		"deploy/compose/up.sh", "deploy/compose/secure.sh", "deploy/image/context.sh", ".ci/run", ".ci/publish",
		"deploy/kubernetes/pods/node.sh")
	cmd.Dir = "../.."
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
