package compose

import (
	"context"
	"crypto/rand"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

// This file runs the README's quick start after `docker compose up`. docs/commandtest runs it with a single broker, as
// after `make run`.

// The stand-in has no containers to enter. Its broker 1 has the internal listener on port 10092.
func TestQuickStartWithStandIn(t *testing.T) {
	if !isolated(t) {
		return
	}
	sh := newShell(t)
	sh("docker compose up -d && $BALSA health --http 127.0.0.1:19644 --wait 2m", "")
	sh("$BALSA cluster status --check --wait --brokers 127.0.0.1:19092", "3 brokers are up")
	const dockerExec = `docker() {
		[ "${*:1:4}" = "exec -i balsa-1 /balsa" ] && BALSA_BROKERS=127.0.0.1:10092 command balsa "${@:5}"
	}; `
	followQuickStart(t, func(line string) string { return sh(dockerExec+line, "") })
	sh("docker compose down", "")
}

// The cluster has names and ports of its own, so that it does not disturb one that already runs on this machine.
func TestQuickStartWithDocker(t *testing.T) {
	if os.Getenv("BALSA_BIN") == "" {
		t.Skip("BALSA_BIN is not set; use make deploy-check")
	}
	probe := exec.CommandContext(t.Context(), "sh", "-c", "docker version && docker compose version")
	if err := probe.Run(); err != nil {
		t.Skipf("needs a Docker engine and docker compose: %v", err)
	}
	name := "balsa-test-" + strings.ToLower(rand.Text())
	env := append(os.Environ(), "COMPOSE_PROJECT_NAME="+name, "CLUSTER_NAME="+name, "CLUSTER_IMAGE="+name+":latest")
	ports := sparePorts(t)
	for variable, port := range ports {
		env = append(env, variable+"="+port)
	}
	own := strings.NewReplacer("balsa-1", name+"-1", "127.0.0.1:19092", "127.0.0.1:"+ports["CLUSTER_KAFKA_1"])

	// The cleanup also uses sh, so its commands do not end with the test.
	sh := func(line string) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), 3*time.Minute)
		defer cancel()
		cmd := exec.CommandContext(ctx, "bash", "-c", own.Replace(line))
		cmd.Dir, cmd.Env = "../..", env
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("$ %s\n%sfailed: %v", line, out, err)
		}
		return string(out)
	}
	env = append(env, "CONTEXT="+t.TempDir())
	sh(`deploy/image/context.sh "$BALSA_BIN" "$CONTEXT" && docker build --no-cache --tag "$CLUSTER_IMAGE" "$CONTEXT"`)
	t.Cleanup(func() { sh(`docker compose down --volumes --timeout 1 && docker image rm --force "$CLUSTER_IMAGE"`) })
	sh("docker compose up -d && docker exec balsa-1 /balsa health --wait 2m")
	sh("docker exec balsa-1 /balsa cluster status --check --wait")
	followQuickStart(t, sh)
}

// sparePorts returns a free port for each variable that docker-compose.yml uses for a published port of a broker.
func sparePorts(t *testing.T) map[string]string {
	file, err := os.ReadFile("../../docker-compose.yml")
	must(t, err)
	ports := map[string]string{}
	for _, m := range regexp.MustCompile(`"127\.0\.0\.1:\$\{(CLUSTER_\w+):-\d+\}`).FindAllSubmatch(file, -1) {
		// Every socket stays open until the end, so that the ports differ.
		socket, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		defer socket.Close()
		ports[string(m[1])] = strconv.Itoa(socket.Addr().(*net.TCPAddr).Port)
	}
	return ports
}

var (
	definition = regexp.MustCompile(`(?m)^    (.*\S) +# after docker compose up$`)
	step       = regexp.MustCompile(`(?m)^    \$ (.*)\n((?:    [^$].*\n)*)`)
	otherPort  = regexp.MustCompile(`:9092(.*)# with Docker, port (\d+)`)
)

// followQuickStart runs every command that has a prompt, with the README's definition of balsa, and compares its
// output. In that output, "..." stands for any part of a line.
func followQuickStart(t *testing.T, sh func(line string) string) {
	readme, err := os.ReadFile("../../README.md")
	must(t, err)
	balsa := definition.FindStringSubmatch(string(readme))
	steps := step.FindAllStringSubmatch(string(readme), -1)
	if balsa == nil || len(steps) < 8 {
		t.Fatalf("the README has the definition %q and %d steps, want one definition and 8 steps", balsa, len(steps))
	}

	for _, s := range steps {
		line := otherPort.ReplaceAllString(s[1], ":$2$1")
		if _, err := exec.LookPath("kcat"); err != nil && strings.HasPrefix(line, "kcat ") {
			t.Logf("skipped (kcat is not installed): %s", line)
			continue
		}
		shown := strings.ReplaceAll("\n"+s[2], "\n    ", "\n")[1:]
		pattern := `\A` + strings.ReplaceAll(regexp.QuoteMeta(shown), `\.\.\.`, ".*") + `\z`
		if got := sh(balsa[1] + "; " + line); !regexp.MustCompile(pattern).MatchString(got) {
			t.Errorf("$ %s\nprints\n%s\nbut the README shows\n%s", line, got, shown)
		}
	}
}
