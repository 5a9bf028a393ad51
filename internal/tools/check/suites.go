package main

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// A suite is either the tests of some packages of one module, or a command. Suites with the same name run together.
type suite struct {
	name   string
	partOf string // a suite that includes this one, and replaces it if both are requested
	module string // the directory of the Go module; empty for the main one
	env    []string
	load   int // the average CPU use of each package or of the command, in percent of one core

	alone     bool // its tests need the whole machine
	always    bool // CI runs it for every change
	onRequest bool // CI never runs it
	binary    bool // it runs the binary, so its subjects (inputs.go) are among its inputs
	repeats   bool // it repeats the tests of another suite, so CI selects only the packages that have changed

	packages string                // patterns for the go command
	only     func(dir string) bool // selects among the packages; nil selects all
	build    string                // build flags
	flags    []string              // test flags, as for `go test`
	tests    map[string]selection  // selects among the tests of some packages
	loads    map[string]int        // replaces load for some packages

	command string
	program string // the directory of the package that command runs
	prepare string // a command that compiles what command needs
	lane    lane
}

// limit returns the time after which a run for a change defers the suite, or 0 if it never does.
func (s suite) limit() time.Duration {
	switch {
	case s.always:
		return 0
	case s.repeats:
		return repeatLimit
	}
	return changeLimit
}

var (
	// slow lists the packages that start first, so that no long one is left for the end.
	slow = []string{
		"integration/simulation", "cluster", "cli/clitest", "partition", "server/kafka", "integration/stored",
		"server/console", "service/backup", "segment", "server/rocketmq", "server/amqp", "service/coordinator/group",
	}
	// untimed lists the packages that need much CPU time and wait for nothing in real time.
	untimed = []string{
		"integration/simulation", "cluster/meta", "cluster/plan", "service/queue/ledger", "protocol/record",
		"service/schema/format/avro", "service/schema/format/jsonschema", "service/schema/format/protobuf",
	}
	// onDisk lists the packages whose temporary files stay on a real file system, because they test how it is used.
	onDisk = []string{
		"internal/vfs", "segment", "cluster/votes", "cluster/datadir", "integration", "integration/overload",
		"integration/bystander", "internal/tools/dist", "deploy/kubernetes/pods",
	}
	// prerequisites lists the packages that build or download programs in TestPrerequisites or in TestMain.
	prerequisites = []string{
		"integration", "integration/objectstore", "integration/mirrors", "integration/world", "integration/overload",
		"integration/smoke", "integration/clients/rocketmq", "integration/clients/runtimes", "deploy/kubernetes",
		"integration/rules", "integration/bystander", "integration/planned", "integration/clients/streams",
		"integration/parity", "integration/doors", "deploy/kubernetes/pods", "integration/clients/kafkatools",
	}
)

// notIntegration matches the packages below integration that belong to the suites test-all, smoke and mirrors.
var notIntegration = regexp.MustCompile(`/(simulation|stored|drill|smoke|mirrors)$`)

// suites returns all suites, in the order in which they are compiled and started.
func suites(bin string, seed uint64) []suite {
	const clients, cgo = "integration/clients", "CGO_ENABLED=1"
	const robustness = "go run -tags=robustness ./integration/robustness "
	binary := "BALSA_BIN=" + filepath.Join(bin, "balsa")
	broker := []string{binary}
	flags := strings.Fields
	// library runs the test suite of a client library.
	library := func(name, arguments string, load int) suite {
		return suite{
			name: name, module: clients, env: broker, load: load, binary: true, program: clients + "/suite",
			prepare: "go run ./suite " + arguments + " -compile", command: "go run ./suite " + arguments,
		}
	}
	// By default, the detector delays each exit by a second. That includes every process that a test starts.
	raceEnv := []string{cgo, "GORACE=atexit_sleep_ms=0"}
	return []suite{
		{
			name: "test", partOf: "test-all", packages: "./...", only: quick, tests: quickTests,
			flags: flags("-short -parallel=8"), load: 50, always: true,
		},
		{name: "test-all", packages: "./...", flags: flags("-parallel=8 -timeout=15m"), load: 50},
		{
			// These tests check that the tools' tables match the rest of the repository.
			name: "test-all", module: "internal/tools", packages: "./check ./notices ./mutate ./style", load: 50,
			always: true,
		},
		{name: "test-all", module: "examples/gotest", packages: ".", flags: flags("-parallel=20"), load: 100},
		{
			name: "smoke", packages: "./integration/smoke", build: "-tags=integration", env: broker, load: 100,
			always: true,
		},
		{
			name: "integration", packages: "./integration/...", build: "-tags=integration,robustness", binary: true,
			only: func(dir string) bool { return !notIntegration.MatchString(dir) },
			env:  []string{binary, fmt.Sprint("BALSA_SEED=", seed)}, flags: flags("-parallel=4"),
			load: 50, loads: map[string]int{
				"integration": 100, "integration/objectstore": 100, "integration/world": 100, "integration/overload": 150,
				"integration/rules": 150, "integration/bystander": 200, "integration/planned": 150,
				"integration/parity": 150, "integration/doors": 100,
			},
		},
		{
			name: "manual", packages: "./docs/commandtest", build: "-tags=integration", env: broker,
			flags: flags("-run=^TestManualOnOneCluster$"), load: 100, binary: true,
		},
		{
			name: "mirrors", packages: "./integration/mirrors", build: "-tags=integration", env: broker,
			flags: flags("-parallel=3 -short"), load: 100, binary: true,
		},
		// These are never deferred, so they must not come last. The suites above keep the timed lane busy meanwhile.
		{name: "lint", command: "make lint", lane: compiling, load: core, always: true},
		{name: "vet", command: "make vet", lane: compiling, load: core, always: true},
		{name: "cross", command: "make cross", lane: compiling, load: core, always: true},
		library("amqp091", "amqp091", 25),
		library("rabbitmq-amqp", "rabbitmq-amqp -timeout=6m", 25),
		library("rabbitmq-amqp-sasl", "rabbitmq-amqp-sasl -timeout=3m", 25),
		{
			name: "clients", module: clients, packages: ". ./queues ./logins", env: []string{binary, "CGO_ENABLED="},
			flags: flags("-parallel=4"), load: 50, binary: true,
		},
		{
			name: "runtimes", module: clients, packages: "./runtimes", env: []string{binary, "CGO_ENABLED="},
			load: 100, binary: true,
		},
		{
			name: "streams", module: clients, packages: "./streams", env: broker, flags: flags("-parallel=4"),
			load: 150, binary: true,
		},
		{
			name: "kafka-tools", module: clients, packages: "./kafkatools", env: broker, flags: flags("-parallel=2"),
			load: 150, binary: true,
		},
		{
			name: "teams", module: clients, packages: "./teams", env: broker, flags: flags("-short"),
			load: 200, binary: true,
		},
		{
			name: "rocketmq", module: clients + "/rocketmq", packages: ".", env: broker, flags: flags("-parallel=4"),
			load: 150, binary: true,
		},
		{
			name: "browser", module: "integration/browser", packages: ".", env: broker, binary: true,
			flags: []string{"-parallel=3", "-pictures=" + filepath.Join(bin, "pictures")}, load: 100,
		},
		library("kgo", "kgo", 100),
		library("kgo-share", "kgo -brokers=3 -moves=1s -timeout=5m -run=Share", 50),
		library("watermill", "watermill -short", 50),
		library("watermill-amqp", "watermill-amqp -short", 50),
		library("rabbit-hole", "rabbit-hole", 25),
		{
			name: "race-all", packages: "./...", build: "-race", env: raceEnv, flags: flags("-short -parallel=4"),
			load: 65, onRequest: true,
		},
		{
			// The other suites include the test suites of docs/design/robustness.md. Share groups are left out, because
			// waiting for their record locks would take most of so short a run. The suite integration has their faults.
			// The liveness faults have time limits, which a saturated machine would miss. The simulation has them too.
			name: "faults", prepare: robustness + "-compile", load: 200, binary: true,
			program: "integration/robustness",
			command: fmt.Sprint(robustness,
				"-suites=false -shares=false -skip=liveness -clusters=8 -duration=1m -seed=", seed),
		},
		{name: "dist-check", module: "internal/tools/dist", packages: ".", load: 100, binary: true},
		{name: "deploy-check", module: "deploy/kubernetes", packages: ".", env: broker, load: 50, binary: true},
		{
			// Pods have control groups of their own, so a low priority does not keep other steps from starving them.
			name: "pods", module: "deploy/kubernetes", packages: "./pods", env: broker, flags: flags("-timeout=30m"),
			load: 200, binary: true, alone: true,
		},
		{name: "deploy-check", module: "deploy/compose", packages: ".", env: broker, load: 50, binary: true},
		{name: "deploy-check", module: clients + "/rocketmq", packages: "./image", env: broker, load: 50, binary: true},
		{
			// It comes last, because a run that takes too long defers it.
			name: "race", partOf: "race-all", packages: "./...", only: concurrent, tests: raceTests, build: "-race",
			env: raceEnv, flags: flags("-short -parallel=4"), load: 65, repeats: true,
		},
	}
}
