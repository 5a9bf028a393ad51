package cli

// This file lists what users of kcat, rpk, kafkactl and Kafka's tools type. A spelling is accepted if Balsa has an
// equivalent with the same meaning. Otherwise the error says what to type.

// acceptedCommands maps other tools' commands to the top-level commands that run instead.
var acceptedCommands = map[string]string{
	"topic produce": "produce", "topic consume": "consume",
	"topics": "topic", "groups": "group", "consumer-groups": "group",
}

// suggestedCommands maps other tools' commands and modes to similar commands, whose flags differ.
var suggestedCommands = map[string]string{
	"-P": "produce", "-C": "consume", "-G": "consume --group", "-L": "topic describe", "-Q": "partition list",
	"console-producer": "produce", "console-consumer": "consume", "tail": "consume --last",
	"topic add-partitions": "topic alter", "topic alter-config": "topic alter", "topic trim-prefix": "topic trim",
	"group seek": "group reset-offsets", "group offset-delete": "group delete-offsets",
	"cluster info": "cluster nodes", "cluster metadata": "cluster nodes", "cluster health": "cluster status",
	"status": "cluster status", "cluster quotas": "quota", "cluster partitions": "partition",
	"cluster maintenance": "cluster drain",
	"partition move":      "partition reassign", "partition balance": "cluster rebalance",
	"partition move-status": "partition reassignments", "partition unsafe-recover": "partition recover",
	"reassign-partitions": "partition reassign", "leader-election": "partition elect-leader",
	"security": "user or balsa acl", "redpanda": "serve", "container": "dev", "start": "serve",
	"registry": "schema", "schema-registry": "schema", "schema create": "schema register",
	"schema describe": "schema get", "schema check-compatibility": "schema check",
	"context": "profile", "config use-context": "profile use", "config get-contexts": "profile list",
	"profile set": "profile create --replace", "profile current": "profile list", "profile clear": "profile use --none",
}

// A spelling translates another tool's flag. The first one that matches applies.
type spelling struct {
	on     string // the command; if empty, every command that has the flags or the argument in ours
	theirs string // names of the flag, without dashes
	value  string // a regular expression for the flag's value; empty if it takes none
	// ours is a list of flags, in which $0 is the value and $1 its first group. TOPIC and GROUP make the value an
	// argument. If ours and hint are empty, the flag asks for what the command does anyway.
	ours string
	hint string // If set, the flag is refused with this advice.

	shadows  bool // It applies even if the command has a flag of this name, for which the value makes no sense.
	fallback bool // It applies only if our flag is not given in another way.
}

const (
	anyValue      = ".*"
	rpkTime       = `\d{10}|\d{13}|\d{4}-\d\d-\d\dT[\d:.]+Z`
	ioProperty    = "property formatter-property reader-property"
	clientSetting = "X client-property producer-property consumer-property command-property"
)

var spellings = []spelling{
	{
		on: "partition reassign", theirs: "reassignment-json-file", value: anyValue,
		ours: "--file=$0 --kafka-action=none", fallback: true,
	},
	{
		on: "partition reassign", theirs: "topics-to-move-json-file", value: anyValue,
		ours: "--topics-file=$0 --dry-run", // Kafka's tool only generates a plan from this file.
	},
	{on: "partition reassign", theirs: "execute", ours: "--kafka-action=execute"},
	{on: "partition reassign", theirs: "additional"},
	{on: "partition reassign", theirs: "broker-list", value: anyValue, ours: "--spread=$0"},
	{on: "partition reassign", theirs: "preserve-throttles", hint: "--verify and --cancel never remove the rates"},
	{on: "partition reassign", theirs: "generate", ours: "--dry-run"},
	{on: "partition reassign", theirs: "list", hint: "use balsa partition reassignments"},
	// In rpk, this flag describes the input, so the general spelling of --format json must not apply.
	{on: "produce", theirs: "f format", hint: "describe the input with --key-separator, --delimiter or --input json"},

	{theirs: "t topic", value: anyValue, ours: "TOPIC"},
	{theirs: "g group", value: anyValue, ours: "GROUP"},
	{theirs: "bootstrap-servers", value: anyValue, ours: "--brokers=$0"},
	{theirs: "F command-config producer.config consumer.config", value: anyValue, ours: "--client-config=$0"},
	{theirs: "context", value: anyValue, ours: "--profile=$0"},
	{theirs: "J json", ours: "--output=json"},
	{theirs: "format", value: "(?i)json", ours: "--output=json", shadows: true},
	{theirs: "no-confirm", ours: "--yes"},
	{theirs: "zookeeper", hint: "use --brokers"},
	{
		theirs: clientSetting, value: `\s*(?:brokers|bootstrap\.servers|metadata\.broker\.list)\s*=(.*)`,
		ours: "--brokers=$1", shadows: true, fallback: true,
	},
	{theirs: "X", value: "user=(.*)", ours: "--user=$1", shadows: true, fallback: true},
	{theirs: "X", value: `tls\.ca=(.*)`, ours: "--ca-file=$1", shadows: true, fallback: true},
	{theirs: "X", value: "pass=.*", hint: "use --password-file for the password", shadows: true},
	{theirs: "X", value: `tls\..*`, hint: "for TLS, use --ca-file or -X security.protocol=SSL", shadows: true},
	{theirs: clientSetting, value: anyValue, ours: "--client-property=$0"},

	{on: "produce", theirs: "P"},
	{on: "produce", theirs: "broker-list", value: anyValue, ours: "--brokers=$0"},
	{on: "produce", theirs: "compression-codec", value: anyValue, ours: "--compression=$0"},
	{on: "produce", theirs: "request-required-acks required-acks", value: anyValue, ours: "--acks=$0"},
	{on: "produce", theirs: "throughput", value: anyValue, ours: "--rate=$0"},
	{on: "produce", theirs: "tombstone", ours: "--null"},
	{on: "produce", theirs: "lineSeparator", value: anyValue, ours: "--delimiter=$0"},
	{on: "produce", theirs: "input-format", value: anyValue, ours: "--input=$0"},
	{on: "produce", theirs: "l file", hint: "use < FILE for a record per line, or the argument FILE for one record"},
	{on: "produce", theirs: "v value", hint: "use echo VALUE | balsa produce TOPIC"},
	{on: "produce", theirs: "c", hint: "limit the input with head -n"},
	{on: "produce", theirs: ioProperty, value: `parse\.key=true`, ours: `--key-separator=\t`, fallback: true},
	{on: "produce", theirs: ioProperty, value: `key\.separator=(.*)`, ours: "--key-separator=$1"},
	{on: "produce", theirs: ioProperty, hint: "use --key-separator, --header, --null or --input json, or -X"},
	{theirs: "separator", value: anyValue, ours: "--key-separator=$0"},

	{on: "consume", theirs: "q quiet u"},
	{on: "consume", theirs: "C", ours: "--client-property=isolation.level=read_committed", fallback: true},
	{on: "consume", theirs: "e exit", ours: "--follow=false"},
	{on: "consume", theirs: "from-beginning", ours: "--from=start"},
	{on: "consume", theirs: "c max-messages num", value: anyValue, ours: "--count=$0"},
	{on: "consume", theirs: "G", value: anyValue, ours: "--group=$0"},
	{on: "consume", theirs: "tail", value: anyValue, ours: "--last=$0"},
	{on: "consume", theirs: "partitions", value: anyValue, ours: "--partition=$0"},
	{on: "consume", theirs: "r", ours: "--regex"},
	{on: "consume", theirs: "include whitelist", value: anyValue, ours: "--regex TOPIC"},
	{on: "consume", theirs: "isolation-level", value: "read_committed", ours: "--read-committed"},
	{on: "consume", theirs: "isolation-level", value: "read_uncommitted", ours: "--read-committed=false"},
	{on: "consume", theirs: "isolation-level", hint: "use --read-committed"},
	{on: "consume", theirs: "timeout-ms", hint: "without --follow, the command stops at the end of the topic"},
	{on: "consume", theirs: "o offset", value: "stored", hint: "--group starts at the stored offsets", shadows: true},
	{on: "consume", theirs: "o offset", value: `s(@\d+)`, ours: "--from=$1", shadows: true},
	{on: "consume", theirs: "o offset", value: `e(@\d+)`, ours: "--until=$1", shadows: true},
	{on: "consume", theirs: "o offset", value: `:(\d+|end)`, ours: "--until=$1", shadows: true},
	{on: "consume", theirs: "o offset", value: `(\d+):(\d+|end)`, ours: "--from=$1 --until=$2", shadows: true},
	{
		on: "consume", theirs: "o offset", value: `@(` + rpkTime + `):(` + rpkTime + `)`, ours: "--from=@$1 --until=@$2",
		shadows: true,
	},
	{on: "consume", theirs: "o offset", value: `@(` + rpkTime + `):end`, ours: "--from=@$1", shadows: true},
	{
		on: "consume", theirs: "o", value: `beginning|start|oldest|earliest|end|newest|latest|-?\d+|@.+`,
		ours: "--from=$0", shadows: true,
	},
	// Our -f is --follow, and may precede the name of a queue, such as %DLQ%orders or 100%sure.
	{on: "consume", theirs: "f", value: `(.*\W|%\w)?%[a-zKRSTV](\W.*)?`, ours: "--format=$0", shadows: true},
	{on: "consume", theirs: "print-key print-keys", ours: `--key-separator=\t`, fallback: true},
	{on: "consume", theirs: ioProperty, value: `print\.key=true`, ours: `--key-separator=\t`, fallback: true},
	{on: "consume", theirs: ioProperty, value: `print\.value=true`},
	{on: "consume", theirs: ioProperty, value: `key\.separator=(.*)`, ours: "--key-separator=$1"},
	{on: "consume", theirs: ioProperty, value: `line\.separator=(.*)`, ours: "--delimiter=$1"},
	{
		on: "consume", theirs: ioProperty + " formatter O Z print-headers print-timestamps meta-only pretty-print",
		hint: `use -o json, or choose the fields as in --format '%d %p %o %h{%k=%v,} %k %v\n'`,
	},
	{on: "consume", theirs: "s key-encoding value-encoding", hint: `use --format '%k{hex} %v{base64}\n', or --decode`},
	{on: "consume", theirs: "use-schema-registry", hint: "use --decode"},
	{on: "produce", theirs: "schema-id schema-key-id schema-type", hint: "see --value-schema and --message"},

	{on: "topic create", theirs: "replicas", value: anyValue, ours: "--replication-factor=$0"},
	{on: "topic create", theirs: "topic-config", value: anyValue, ours: "--config=$0"},
	{on: "topic alter", theirs: "r replication-factor", hint: "use balsa partition reassign --replication-factor"},
	{on: "topic alter", theirs: "set", value: anyValue, ours: "--config=$0"},
	{
		on: "topic describe", theirs: "under-replicated-partitions unavailable-partitions under-min-isr-partitions",
		hint: "use balsa partition list --unhealthy",
	},
	{theirs: "entity-type entity-name add-config", hint: "balsa config takes --topic, --group or --broker"},
	{theirs: "to-earliest", ours: "--to-start"},
	{theirs: "to-latest", ours: "--to-end"},
	{theirs: "to-datetime", value: anyValue, ours: "--to-time=$0"},
	{on: "group reset-offsets", theirs: "all-topics"},
	{on: "group reset-offsets", theirs: "by-duration", hint: "use --to-time with a duration, such as --to-time 1h30m"},
	{theirs: "shift-by", value: anyValue, ours: "--shift=$0"},
}
