package runtimes

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/internal/testkit"
)

const (
	pyzmqVersion  = "27.3.0"
	jeroMQVersion = "0.6.0"
)

// zeroMQClients lists the libraries. Each function installs one, and returns the command that runs a pattern with it.
var zeroMQClients = []struct {
	name    string
	install func(*testing.T) []string
}{
	{"pyzmq", func(t *testing.T) []string { return append(installPyzmq(t), "zeromq/patterns.py") }},
	{"debian", debianPatterns},
	{"node", nodePatterns},
	{"jeromq", jeroMQPatterns},
}

// installZeroMQ fills the caches, so that TestZeroMQ downloads no library while other tests run.
func installZeroMQ(t *testing.T) {
	for _, client := range zeroMQClients {
		t.Run("install zeromq "+client.name, func(t *testing.T) { client.install(t) })
	}
}

// installPyzmq returns the command that runs Python with pyzmq from PyPI.
func installPyzmq(t *testing.T) []string {
	dir, err := peers.InstallWheel(t.Context(), "python3", "pyzmq", pyzmqVersion)
	skipIfUnavailable(t, err)
	return []string{"env", "PYTHONPATH=" + dir, "python3"}
}

func debianPatterns(t *testing.T) []string {
	const python = "/usr/bin/python3" // the interpreter that finds Debian's packages
	if exec.CommandContext(t.Context(), python, "-c", "import zmq").Run() != nil {
		t.Skip("the system's pyzmq is not installed (Debian: apt-get install python3-zmq)")
	}
	return []string{python, "zeromq/patterns.py"}
}

func nodePatterns(t *testing.T) []string {
	need(t, "nodejs npm", "node", "npm")
	dir := t.TempDir()
	testkit.Must(t, os.CopyFS(dir, os.DirFS("zeromq")))
	npmCI(t, dir)
	return []string{"node", filepath.Join(dir, "patterns.js")}
}

func jeroMQPatterns(t *testing.T) []string {
	need(t, "default-jdk-headless", "java", "javac")
	classPath, classes := installArtifact(t, "org.zeromq:jeromq:"+jeroMQVersion), t.TempDir()
	run(t, nil, "javac", "-J"+quickJIT, "-J"+serialGC, javaLint, "-Werror", "-cp", classPath, "-d", classes,
		"zeromq/Patterns.java")
	classPath += string(filepath.ListSeparator) + classes
	return []string{"java", quickJIT, serialGC, "-Xmx512m", "-cp", classPath, "zeromq.Patterns"}
}
