package runtimes

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// installTime bounds a download on a machine with empty caches.
const installTime = 5 * time.Minute

// Compiling less and using a simpler collector saves CPU time in programs that run for seconds.
const quickJIT, serialGC = "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"

// javaLint omits the warnings about class files, because RabbitMQ's AMQP 1.0 client uses annotations that it does not ship.
const javaLint = "-Xlint:all,-classfile"

var examples = filepath.Join("..", "..", "..", "examples")

// unreachable matches what Maven and npm print when they cannot connect to their registry. A version that the registry does
// not have fails the test instead.
var unreachable = regexp.MustCompile(`(?i)unknown host|name resolution|name or service not known|network is unreachable|` +
	`no route to host|connection refused|timed out|\b(ENOTFOUND|EAI_AGAIN|ECONNREFUSED|ENETUNREACH|EHOSTUNREACH|ETIMEDOUT)\b`)

// language has the installed libraries of Java or Node.js, and says how to start programs that use them.
type language struct {
	// command runs the program with the given name: "clients", or one of the examples.
	command func(program string, args ...string) []string
	env     []string
	// amqpExamples names the examples other than "kafka".
	amqpExamples []string
}

func need(t *testing.T, debianPackages string, tools ...string) {
	t.Helper()
	for _, tool := range tools {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("%s is not installed (Debian: apt-get install %s)", tool, debianPackages)
		}
	}
}

// download runs a package manager, and skips the test if its registry is unreachable.
func download(t *testing.T, dir string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), installTime)
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	switch {
	case err == nil:
	case unreachable.Match(out):
		t.Skipf("%s cannot reach its registry: %v\n%s", args[0], err, out)
	default:
		t.Fatalf("%s: %v\n%s", args[0], err, out)
	}
}

// installJava downloads the libraries, and compiles the clients and the examples. The programs trust the CA in caFile.
func installJava(t *testing.T, caFile string) language {
	need(t, "maven default-jdk-headless", "mvn", "java", "javac", "keytool")
	dir := t.TempDir()
	lib, classes, trust := filepath.Join(dir, "lib"), filepath.Join(dir, "classes"), filepath.Join(dir, "trust.p12")
	download(t, "java", "mvn", "--batch-mode", "--quiet", "dependency:copy-dependencies", "-DoutputDirectory="+lib)

	classPath := filepath.Join(lib, "*")
	javac := []string{"javac", "-J" + quickJIT, "-J" + serialGC, javaLint, "-Werror", "-proc:none", "-cp", classPath, "-d", classes}
	for _, sources := range []string{"java", filepath.Join(examples, "java")} {
		files, err := filepath.Glob(filepath.Join(sources, "*.java"))
		testkit.Must(t, err)
		javac = append(javac, files...)
	}
	run(t, nil, javac...)
	const storePassword = "changeit"
	run(t, nil, "keytool", "-importcert", "-noprompt", "-file", caFile, "-keystore", trust, "-storepass", storePassword)

	mainClass := map[string]string{"clients": "Clients", "kafka": "Example", "queues": "Queues", "amqp10": "Amqp10"}
	return language{amqpExamples: []string{"queues", "amqp10"}, command: func(program string, args ...string) []string {
		return append([]string{
			"java", quickJIT, serialGC, "-Xmx512m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
			"-Djavax.net.ssl.trustStore=" + trust, "-Djavax.net.ssl.trustStorePassword=" + storePassword,
			"-cp", classes + string(filepath.ListSeparator) + classPath, mainClass[program],
		}, args...)
	}}
}

// installNode installs the libraries beside a copy of the clients and the examples. The programs trust the CA in caFile.
func installNode(t *testing.T, caFile string) language {
	dir := t.TempDir()
	installNodeModules(t, dir)
	script := map[string]string{"clients": "clients.js", "kafka": "example.js", "queues": "queues.js"}
	return language{
		env:          []string{"NODE_EXTRA_CA_CERTS=" + caFile},
		amqpExamples: []string{"queues"},
		command: func(program string, args ...string) []string {
			return append([]string{"node", filepath.Join(dir, script[program])}, args...)
		},
	}
}

func installNodeModules(t *testing.T, dir string) {
	need(t, "nodejs npm", "node", "npm")
	testkit.Must(t, os.CopyFS(dir, os.DirFS("node")))
	testkit.Must(t, os.CopyFS(dir, os.DirFS(filepath.Join(examples, "node"))))
	npmCI(t, dir)
}

func npmCI(t *testing.T, dir string) {
	download(t, dir, "npm", "ci", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund", "--fetch-retries=1")
}
