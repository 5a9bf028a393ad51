package commandtest

import (
	"regexp"
	"slices"
	"strings"
)

// A fixture is what a page assumes to exist. By default, a page gets one empty broker.
type fixture struct {
	brokers int
	other   string            // The page uses this address for a second cluster, which has one broker.
	setup   []string          // These commands run before the page.
	store   bool              // The brokers have an object store.
	before  map[string]string // Each value runs before the commands that contain its key.
	after   []string          // These commands check the effects of the page.
	python  string            // The page's Python program needs this module. If it is set, the program runs last.
}

// backups has an object store, a topic with a group, and a queue.
var backups = fixture{store: true, setup: []string{
	"until balsa remote check; do sleep 0.1; done", // a new cluster must first create its marker
	"balsa topic create orders", "echo tea | balsa produce orders", "balsa consume orders --group billing",
	"balsa queue declare mails", "echo tea | balsa publish --queue mails",
	"balsa vhost create shop", "balsa topic create carts --vhost shop",
}, before: map[string]string{
	"restore --vhost shop --dry-run": "balsa vhost delete shop --everything --yes",
}}

var fixtures = map[string]fixture{
	"alerts.md":       {setup: []string{"balsa topic create orders"}},
	"amqp10.md":       {python: "proton"},
	"backup.md":       backups,
	"backup-rules.md": backups,
	"commands.md":     {brokers: 3, setup: []string{"balsa topic create test-1"}},
	"disaster-recovery.md": {
		brokers: 3,
		other:   "west-1:9092",
		setup: []string{
			"balsa topic create orders --partitions 4 --replication-factor 3",
			"echo tea | balsa produce orders",
			"balsa mirror create primary --from 127.0.0.1:9092 --wait --brokers west-1:9092",
		},
		before: map[string]string{
			"mirror failover": "balsa topic delete orders --yes",
			"mirror reset":    `test "$(balsa consume orders)" = tea`,
		},
		after: []string{"balsa mirror status primary --wait --check --brokers west-1:9092"},
	},
	"links.md": {
		other: "old-1:9092",
		setup: []string{
			"balsa queue declare orders --brokers old-1:9092",
			"echo tea | balsa publish --queue orders --brokers old-1:9092",
		},
		before: map[string]string{
			"link list --check": `until balsa link list --check && balsa queue peek orders | grep -q tea; ` +
				`do sleep 0.1; done`,
		},
	},
	"local.md": {other: "127.0.0.1:10092"},
	"management-api.md": {setup: []string{
		`echo '{"queues": [{"name": "jobs", "vhost": "/", "durable": true}]}' > b.json`,
	}},
	"migrating.md": {
		other: "old-1:9092",
		setup: []string{
			`printf 'num.partitions=3\nnum.io.threads=8\n' > server.properties`,
			"balsa topic create orders --brokers old-1:9092",
			"seq 3 | balsa produce orders --brokers old-1:9092",
		},
		// The source stays in use during the move.
		before: map[string]string{
			"mirror status old --wait": "balsa consume orders --group billing --brokers old-1:9092",
			"mirror promote":           "echo 4 | balsa produce orders --brokers old-1:9092",
			"mirror check rabbit": "balsa topic delete orders --yes --brokers old-1:9092 && " +
				"balsa queue declare packing --brokers old-1:9092 && " +
				"echo tea | balsa publish --queue packing --brokers old-1:9092",
		},
		after: []string{
			"balsa queue peek packing | grep tea",
			"echo 5 | balsa produce orders",
			`test "$(balsa consume orders --group billing --format '%o=%v ')" = '3=4 4=5 '`,
		},
	},
	"mirror-queues.md": {
		other: "east-1:9092",
		setup: []string{
			"balsa queue declare jobs --brokers east-1:9092",
			"balsa mirror create primary --from east-1:9092 --wait -c mirror.metadata.refresh.interval.ms=200",
			"balsa mirror failover primary --trial --yes",
			"echo tea | balsa publish --queue jobs --brokers east-1:9092",
			"balsa mirror reverse primary --wait",
		},
		after: []string{"balsa queue peek jobs | grep tea"},
	},
	"mirrors.md": {
		other: "east-1:9092",
		setup: []string{
			"balsa topic create orders --brokers east-1:9092",
			"echo 1 | balsa produce orders --brokers east-1:9092",
			`echo '"long"' | balsa schema register counts-value --brokers east-1:9092`,
		},
		before: map[string]string{
			"reverse primary --wait --brokers": "echo 2 | balsa produce orders",
			"failover primary --dry-run": "echo 3 | balsa produce orders --brokers east-1:9092 && " +
				"balsa mirror status primary --wait",
			// The clients move back, and a trial failover follows.
			"mirror delete primary": "echo 4 | balsa produce orders && " +
				"balsa mirror reverse primary --wait --brokers east-1:9092 && " +
				"balsa mirror failover primary --trial --yes && echo trial | balsa produce orders",
		},
		after: []string{
			"echo 5 | balsa produce orders --brokers east-1:9092",
			"balsa mirror status primary --wait --check",
			`test "$(balsa consume orders --format '%o=%v ')" = '0=1 1=2 2=3 3=4 4=5 '`,
		},
	},
	"operations.md": {brokers: 3, setup: []string{
		"balsa topic create orders --partitions 4 --replication-factor 3",
		"echo tea | balsa produce orders",
		"balsa consume orders --group billing",
	}},
	"records.md": {after: []string{`test "$(BALSA_BROKERS= balsa consume copy --key bob)" = milk`}},
	"streams-groups.md": {
		setup: []string{
			"balsa topic create words", "echo tea | balsa produce words", "balsa consume words --group word-count",
		},
		after: []string{`test "$(balsa group export-offsets word-count)" = words,0,1`},
	},
	"reassignment.md": {
		brokers: 4,
		setup: []string{
			"balsa topic create orders --partitions 4 --replication-factor 3",
			"balsa topic create events logs --partitions 1 --replication-factor 1",
			"balsa partition reassign logs --to 1 --wait",
			// The throttled move must still be running when the page cancels it.
			"head -c 3000000 /dev/urandom | base64 | tr -d '\\n' | fold -w 100000 | balsa produce logs",
		},
		before: map[string]string{"--remove-throttle": "balsa partition reassign --file undo.json --verify"},
		after:  []string{"balsa partition reassign events --to 1,2,3 --disallow-replication-factor-change --dry-run"},
	},
	"schemas.md": {
		setup: []string{
			`echo '{"type":"record","name":"Order","fields":[{"name":"item","type":"string"}]}' > order.avsc`,
			`echo 'syntax = "proto3"; message Money { int32 cents = 1; }' > money.proto`,
			`echo 'syntax = "proto3"; import "money.proto"; message Cart { Money total = 1; }' > cart.proto`,
		},
		after: []string{"! echo tea | balsa produce purchases"},
	},
	"teams.md": {
		other: "old-1:9092",
		setup: []string{
			`echo '{"vhosts": [{"name": "/"}], "queues": [{"name": "jobs", "vhost": "/", "durable": true}]}' > b.json`,
			"balsa topic create orders --brokers old-1:9092",
			"echo tea | balsa produce orders --brokers old-1:9092",
		},
		after: []string{`test "$(balsa consume orders --vhost a)" = tea`, "balsa queue describe jobs --vhost b"},
	},
	"tiered.md": {store: true},
	"troubleshooting.md": {setup: []string{
		"balsa topic create orders", "echo tea | balsa produce orders", "balsa consume orders --group billing",
		"balsa queue declare jobs",
	}},
	"zeromq.md": {python: "zmq"},
	// The commands after the section that closes the cluster have no login.
	"security.md": {before: map[string]string{
		"--hosts broker-1 --force": "balsa cluster open --yes --client-config admin/client.properties",
	}},
}

// notRun lists the commands that cannot run in the test, by prefix and with the reason.
var notRun = map[string]string{
	"balsa serve":             "starts a broker on fixed addresses",
	"balsa dev":               "starts brokers on fixed addresses",
	"balsa partition recover": "needs a cluster that has lost a majority",
	"balsa cluster token":     "needs a closed cluster",
	"sudo":                    "needs root",
	"docker":                  "needs Docker",
	"helm":                    "needs Kubernetes",
	"kubectl":                 "needs Kubernetes",
}

// pagesNotRun lists the pages whose commands cannot run in the test, with the reason.
var pagesNotRun = map[string]string{
	"benchmarks.md":    "loads the machine for minutes",
	"tutorial.md":      "runs on `balsa dev` in TestManualOnOneCluster",
	"configuration.md": "shows only the form of a command",
}

var (
	placeholder = regexp.MustCompile(`^[A-Z][A-Z:-]+$`)
	commandName = regexp.MustCompile(`^balsa( [a-z][a-z-]*){1,2}$`)
)

// whyNotRun returns the reason why a command is only checked against the definitions of commands and flags. It returns
// "" for a command that runs.
func whyNotRun(page string, c command) string {
	switch {
	case pagesNotRun[page] != "":
		return pagesNotRun[page]
	case c.inline && commandName.MatchString(c.line):
		return "is only the name of a command"
	case slices.ContainsFunc(words(c.line), placeholder.MatchString):
		return "has a placeholder"
	}
	for prefix, reason := range notRun {
		if strings.HasPrefix(c.line, prefix+" ") {
			return reason
		}
	}
	return ""
}
