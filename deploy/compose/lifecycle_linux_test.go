package compose

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// Real brokers keep their security, their members and their data through everything that the manual suggests.
func TestLifeOfACluster(t *testing.T) {
	if !isolated(t) {
		return
	}
	sh := newShell(t)
	const (
		up        = "deploy/compose/up.sh"
		down      = "docker compose --profile scale down"
		anonymous = "$BALSA consume orders --brokers 127.0.0.1:19092"
	)
	// printed returns the command that a script has suggested.
	printed := func(out, program string) string {
		return regexp.MustCompile(`(?m)^  ` + program + ` .*`).FindString(out)
	}
	sh(up, "amqp://")
	sh("export BALSA_BROKERS=127.0.0.1:19092; $BALSA topic create orders && echo tea | $BALSA produce orders", "")
	admin := printed(sh("SECURE=1 "+up, "amqps://127.0.0.1:19092/"), "export") + "; "
	sh(admin+"$BALSA consume orders", "tea")
	sh(up+" --profile scale", "stays secured")
	sh(anonymous+"; echo exit $?", "exit 7")
	sh(down, "")

	// flock returns when the broker has ended.
	sh("docker compose --profile scale up -d", "")
	for _, id := range []string{"1", "2", "3", "4"} {
		sh("flock broker-"+id+".log docker compose --profile scale logs broker-"+id, "make up SECURE=0")
	}
	sh(up, "Starting broker 4")
	sh(admin+"$BALSA cluster status --check && $BALSA consume orders", "tea")

	sh(admin+"$BALSA cluster decommission 4 --wait", "")
	sh("! "+up+" --profile scale", "docker volume rm broker-4")
	sh(down, "")
	removal := printed(sh("! "+up+" --profile scale", "was decommissioned"), "docker")
	sh(up, "Kafka:    127.0.0.1:19092,127.0.0.1:19093,127.0.0.1:19094\n")
	sh(removal, "")

	sh("rm -r secure && ! "+up, "secure/ca.crt is missing")
	sh("SECURE=1 "+up+" --profile scale", "127.0.0.1:19095")
	sh(admin+"$BALSA consume orders", "tea")

	sh(admin+"SECURE=0 "+up, "amqp://")
	sh(down+" && "+up, "amqp://")
	sh(anonymous, "tea")
	sh(down, "")
}

// isolated reports whether the test runs in its own namespaces. Otherwise it runs the test there, where the default
// ports are free and no broker can outlive it.
func isolated(t *testing.T) bool {
	if os.Getenv("BALSA_BIN") == "" {
		t.Skip("BALSA_BIN is not set; use make deploy-check")
	}
	if os.Getenv("TEST_ISOLATED") != "" {
		return true
	}
	unshare := func(command ...string) ([]byte, error) {
		args := []string{"-r", "--net", "--pid", "--kill-child", "sh", "-c", `ip link set lo up && exec "$@"`, "sh"}
		cmd := exec.CommandContext(t.Context(), "unshare", append(args, command...)...)
		cmd.Env = append(os.Environ(), "TEST_ISOLATED=1")
		return cmd.CombinedOutput()
	}
	if out, err := unshare("true"); err != nil {
		t.Skipf("needs unshare, ip and user namespaces: %v: %s", err, out)
	}
	out, err := unshare(os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
	t.Logf("%s", out)
	must(t, err)
	return false
}

// newShell returns a function that runs a command line beside links to the compose files, with the stand-in for Docker.
// The command must succeed and print the given text.
func newShell(t *testing.T) func(line, says string) string {
	dir := t.TempDir()
	self, err := os.Executable()
	must(t, err)
	for name, target := range map[string]string{
		"deploy": "..", "docker-compose.yml": "../../docker-compose.yml", "docker": self, "balsa": os.Getenv("BALSA_BIN"),
	} {
		target, err := filepath.Abs(target)
		must(t, err)
		must(t, os.Symlink(target, filepath.Join(dir, name)))
	}
	return func(line, says string) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		cmd := exec.CommandContext(ctx, "bash", "-c", line)
		cmd.Dir, cmd.WaitDelay = dir, 10*time.Second
		cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "BALSA=balsa"}
		out, err := cmd.CombinedOutput()
		if err != nil || !strings.Contains(string(out), says) {
			t.Fatalf("$ %s\n%s%v; want %q", line, out, err, says)
		}
		if strings.Contains(line, "up.sh") {
			t.Logf("$ %s\n%s", line, out)
		}
		return string(out)
	}
}
