package main

// This file declares the inputs of tests that their imports do not show. Paths are separated by white space, and a
// directory includes everything below it.

// assembly lists the packages that start a broker. They are inputs of every test that runs the binary. Their imports
// are not, because those include every front end.
var assembly = []string{".", "cli", "cli/serve", "server"}

// The front ends of a protocol. The tests of the AMQP clients also use RabbitMQ's management API.
const (
	kafka  = "server/kafka "
	amqp   = "server/amqp server/admin/management "
	amqp10 = "server/amqp10 "
)

// deployment has the settings and the commands that the deployments and their scripts use.
const deployment = "config cli/container cli/cluster cli/access "

// subjects lists the packages that a test exercises through the binary, by the test's package or by the name of a
// command's suite. They are inputs with all their imports. The default is the whole binary. A front end is not a
// subject if the test only uses it to prepare its cluster.
var subjects = map[string]string{
	"kgo":                kafka,
	"kgo-share":          kafka,
	"watermill":          kafka,
	"amqp091":            amqp,
	"watermill-amqp":     amqp,
	"rabbit-hole":        amqp,
	"rabbitmq-amqp":      amqp + amqp10,
	"rabbitmq-amqp-sasl": amqp + amqp10,

	"integration/clients":          kafka,
	"integration/clients/queues":   amqp + "cli/queue",
	"integration/clients/logins":   kafka + amqp + "cli/access",
	"integration/clients/runtimes": kafka + amqp + amqp10 + "server/zeromq service/schema cli/schema cli/records",
	"integration/clients/streams":  kafka,
	"integration/clients/rocketmq": "server/rocketmq",

	"integration/clients/kafkatools": kafka,

	"integration/browser":     "server/console server/amqpconn",
	"integration/mirrors":     "service/mirror cli/mirror",
	"integration/objectstore": "service/backup service/storemaint cli/backup",
	"integration/world":       "service/mirror service/backup service/storemaint cli/mirror cli/backup",
	"integration/overload":    kafka + amqp + amqp10 + "server/rocketmq",

	"integration/rules": kafka + amqp + amqp10 +
		"server/rocketmq server/zeromq server/admin service/gateway cli/zeromq",
	"integration/parity":    kafka,
	"integration/bystander": kafka + amqp + amqp10 + "server/rocketmq server/zeromq server/admin",
	"integration/planned":   amqp10 + "server/zeromq cli/zeromq cli/cluster cli/queue",

	// These tests check how the binary is packaged, configured and started.
	"internal/tools/dist":                "config",
	"deploy/compose":                     deployment + "cli/mirror",
	"deploy/kubernetes":                  deployment,
	"deploy/kubernetes/pods":             deployment,
	"integration/clients/rocketmq/image": deployment + "cli/topic cli/queue cli/bench cli/mirror cli/zeromq",
}

// manual has the pages that the binary embeds. They cannot change how the packages above them behave, so they are
// inputs only of their readers.
const manual = "docs"

// reads lists the files outside a package that its tests read, and the programs that they build. Its keys are
// like those of subjects.
var reads = map[string]string{
	"docs/commandtest": "docs README.md deploy/package examples",
	"config":           "docs/configuration.md docs/mirror-rules.md",
	"server/admin":     "docs README.md CONTRIBUTING.md SECURITY.md CHANGELOG.md deploy/prometheus",
	"server/console":   "docs",
	"server/kafka":     "docs/permissions.md",
	"cli/clitest": `docs/metrics.md deploy/prometheus deploy/grafana deploy/systemd service/auth/testdata
		service/schema/testdata`,

	"service/schema/format/avro":       formatTestdata,
	"service/schema/format/jsonschema": formatTestdata,
	"service/schema/format/protobuf":   formatTestdata,

	"integration":                   "examples docs/local.md integration/harness/oldfranz " + containerFiles,
	"integration/benchmarks/report": "README.md docs/benchmarks.md docs/benchmarks",
	"integration/doors":             "docs/install.md docker-compose.yml " + closedFiles,
	"integration/mirrors":           "service/schema/testdata",
	"integration/planned":           "integration/clients/runtimes/node",
	"integration/robustness":        "docs/operations.md",
	"integration/workflows":         ".github",
	"faults":                        "integration/harness/oldfranz",
	"integration/clients/runtimes":  "examples docs/ecosystem.md",
	"integration/clients/streams":   "docs/ecosystem.md",
	"integration/clients/rocketmq":  "examples/java/rocketmq integration/clients/rocketmq/tagged",

	"integration/clients/teams":          "integration/clients docs/openapi.json",
	"integration/clients/rocketmq/image": imageFiles,
	"internal/tools/dist":                "deploy/package deploy/systemd LICENSE NOTICES README.md CHANGELOG.md",
	"deploy/compose":                     "docs README.md .ci/publish deploy/kubernetes/pods/node.sh " + containerFiles,
	"deploy/kubernetes":                  "deploy/helm deploy/kubernetes-secure deploy/image deploy/prometheus",
	"deploy/kubernetes/pods":             "deploy/helm deploy/image Dockerfile",
}

const (
	formatTestdata = "service/schema/testdata service/schema/format/testdata"
	imageFiles     = `Dockerfile .dockerignore LICENSE NOTICES deploy/image docker-compose.yml README.md docs/local.md
		docs/zeromq.md`
	closedFiles    = "deploy/kubernetes deploy/kubernetes-secure deploy/package deploy/systemd"
	containerFiles = "docker-compose.yml Dockerfile deploy/compose deploy/image deploy/prometheus deploy/grafana"
)

// namesTests lists the packages that name tests of other packages, and check that those exist.
const namesTests = "integration/robustness"

// onlyLinted lists the paths that no suite of CI runs. The linters and the type checks cover them for every change.
const onlyLinted = `.golangci.yml integration/alerts integration/benchmarks integration/demo internal/tools/cross`

// runner lists the paths that decide how all tests run.
const runner = "internal/tools/check"
