package runtimes

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/integration/peers"
)

// Each Java program has its own class path, because Spring Boot configures every library that it finds.
const (
	rabbitJava          = "com.rabbitmq.client:amqp-client:1.7.0"
	qpidJMS             = "org.apache.qpid:qpid-jms-client:2.10.0"
	springStarter       = "org.springframework.boot:spring-boot-starter-amqp:4.2.0"
	springRabbitStarter = "org.springframework.boot:spring-boot-starter-amqp-rabbitmq:4.2.0"

	rabbitPythonVersion = "1.0.1"
)

// installAMQP10 fills the caches, so that TestAMQP10 downloads and builds no library while other tests run.
func installAMQP10(t *testing.T) {
	t.Run("install amqp10 java", func(t *testing.T) {
		for _, artifact := range []string{rabbitJava, qpidJMS, springStarter, springRabbitStarter} {
			installArtifact(t, artifact)
		}
	})
	t.Run("install amqp10 python", func(t *testing.T) { rabbitPythonScenarios(t) })
}

func installArtifact(t *testing.T, artifact string) (classPath string) {
	classPath, err := peers.InstallJars(t.Context(), strings.ReplaceAll(artifact, ":", "-"), artifact)
	skipIfUnavailable(t, err)
	return classPath
}

func javaScenarios(class, artifact string) func(*testing.T) []string {
	return func(t *testing.T) []string {
		need(t, "default-jdk-headless", "java", "javac")
		classPath, classes := installArtifact(t, artifact), t.TempDir()
		run(t, nil, "javac", "-J"+quickJIT, "-J"+serialGC, javaLint, "-Werror", "-proc:none", "-encoding", "UTF-8",
			"-cp", classPath, "-d", classes, "amqp10/Scenarios.java", "amqp10/"+class+".java")
		classPath += string(filepath.ListSeparator) + classes
		return []string{"java", quickJIT, serialGC, "-Xmx512m", "-cp", classPath, "amqp10." + class}
	}
}

func rabbitPythonScenarios(t *testing.T) []string {
	dir, err := peers.BuildWheel(t.Context(), "rabbitmq-amqp-python-client", rabbitPythonVersion,
		"python-qpid-proton==0.40.0")
	skipIfUnavailable(t, err)
	return []string{"env", "PYTHONPATH=" + dir, "python3", "-B", "amqp10/rabbit_scenarios.py"}
}

func protonScenarios(t *testing.T) []string {
	const python = "/usr/bin/python3" // the interpreter that finds Debian's packages
	if exec.CommandContext(t.Context(), python, "-c", "import proton").Run() != nil {
		t.Skip("Proton is not installed (Debian: apt-get install python3-qpid-proton)")
	}
	return []string{python, "-B", "amqp10/proton_scenarios.py"}
}

func rheaScenarios(t *testing.T) []string {
	dir := t.TempDir()
	installNodeModules(t, dir)
	return []string{"env", "NODE_PATH=" + filepath.Join(dir, "node_modules"), "node", "amqp10/rhea_scenarios.js"}
}
