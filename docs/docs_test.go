package docs

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Some pages quote constants of the code that no setting or generated table covers. If you change or rename such a
// constant, this table names the page to update.
func TestNumbersAreThoseOfTheCode(t *testing.T) {
	code := sources(t, ".go")
	for _, c := range []struct{ page, says, code string }{
		{"limits.md", "| 1,048,576 | MESSAGE_TOO_LARGE |", "maxHeaders = 1 << 20"},
		{"limits.md", "uncompressed | 128 MiB |", "defaultMaxRecord = 128 << 20"},
		{"limits.md", "uncompressed | 512 MiB |", "defaultMaxDecompressed = 512 << 20"},
		{"limits.md", "| 512 KiB; 1 to 8 MiB where", "defaultMaxBytes = 512 << 10"},
		{"limits.md", "| 20,000; 50,000 |", "maxProduceParts = 20_000"},
		{"limits.md", "| 20,000; 50,000 |", "maxFetchParts = 50_000"},
		{"limits.md", "created by one request | 10,000 |", "maxPartitionsPerRequest = 10_000"},
		{"limits.md", "of a Fetch | 5 minutes |", "maxFetchWait = 5 * time.Minute"},
		{"limits.md", "HTTP port | 512 |", "maxHTTPConnections = 512"},
		{"limits.md", "processed at once | 128 |", "maxHTTPRequests = 128"},
		{"limits.md", "Replicas per partition | 15 |", "HardMaxReplicas = 15"},
		{"limits.md", "Topic name | 249 characters", "MaxTopicName = 249"},
		{"limits.md", "| 256, each value up to 32 KiB |", "MaxConfigs = 256"},
		{"limits.md", "| 256, each value up to 32 KiB |", "maxConfigLength = 32 << 10"},
		{"limits.md", "Brokers per cluster | 10,000 |", "maxBrokers = 10_000"},
		{"limits.md", "`__consumer_offsets` | 100,000 |", "maxGroups = 100_000"},
		{"limits.md", "commits offsets | 1,024 bytes |", "maxCommitterID = 1024"},
		{"limits.md", "SyncGroup request | 4 MiB |", "handle: handleSyncGroup, maxBytes: 4 << 20"},
		{"limits.md", "`__transaction_state` | 200,000 |", "maxIDs = 200_000"},
		{"limits.md", "of a share group | 4,000 |", "maxShareTopics = 4000"},
		{"limits.md", "Share groups per partition | 1,000 |", "maxGroups = 1000"},
		{"limits.md", "per share session | 10,000 |", "maxSharePartitions = 10_000"},
		{"upgrade.md", "\n| 4 | Share groups. ", "SharesFormat = 4"},
		{"limits.md", "record of 900 KiB |", "maxTxnBytes = 900 << 10"},
		{"limits.md", "| Duration of a request | 10 s", "lookupTime = 10 * time.Second"},
		{"limits.md", "Wait for leaders | 30 s |", "lookupTimeout = 30 * time.Second"},
		{"limits.md", "| 1,000 found, 100 traced;", "maxFind = 1000 maxTrace = 100 "},
		{"limits.md", "8 MiB and one step of 4 MiB", "findBytes = 8 << 20"},
		{"limits.md", "8 MiB and one step of 4 MiB", "scanBytes = 4 << 20"},
		{"limits.md", "IDs per request | 10,000 |", "maxMessageIDs = 10_000"},
		{"limits.md", "| 1,000 events, 6 s |", "maxEvents = 1000 traceTime = 6 * time.Second"},
		{"limits.md", "scans per broker | 2 |", "maxLookups = 2"},
		{"limits.md", "| the latest 10,000, and", "keptNames = 10_000"},
		{"queue-messages.md", "up to 1,000 messages", "scanMessages = 1000"},
		{"queue-messages.md", "redrive after 15 s", "claimTime = 15 * time.Second"},
		{"limits.md", "including properties | 16 MiB |", "maxMessage = 16 << 20"},
		{"limits.md", "| Names and routing keys | 255 bytes |", "MaxQueueName = 255"},
		{"limits.md", "| Arguments of a queue, exchange or binding | 32 KiB |", "MaxArguments = 32 << 10"},
		{"limits.md", "| 50,000; 1,000,000; 10,000; 10,000 |", "MaxExchanges = 50_000"},
		{"limits.md", "| 50,000; 1,000,000; 10,000; 10,000 |", "MaxBindings = 1_000_000"},
		{"limits.md", "| 50,000; 1,000,000; 10,000; 10,000 |", "MaxPolicies = 10_000"},
		{"limits.md", "| 50,000; 1,000,000; 10,000; 10,000 |", "MaxVHosts = 10_000"},
		{"limits.md", "| Partitions per queue | 1,000 |", "maxQueuePartitions = 1000"},
		{"limits.md", "| Consumers per queue | 100,000 |", "maxConsumers = 100_000"},
		{"limits.md", "messages per partition | 1,000,000 |", "DefaultLimit = 1_000_000"},
		{"limits.md", "if unset, 2,000 ", "unlimited = 2_000"},
		{"queues.md", "30 minutes by default", `"balsa.amqp.consumer.timeout.ms", Long, ClusterWide, "1800000"`},
		{"delivery.md", "30 minutes by default", `"balsa.amqp.consumer.timeout.ms", Long, ClusterWide, "1800000"`},
		{"queue-reference.md", "cost is above 500", "MaxCost = 500"},
		{"limits.md", "and 32,768 words in total", "maxKeyWords = 32_768"},
		{"limits.md", "| Channels per connection | 2,047 |", "channelMax = 2047"},
		{"limits.md", "Unstored messages per connection | 16 MiB,", "maxWindow = 16<<20 -"},
		{"limits.md", "| AMQP transaction | 64 MiB |", "maxTransaction = 4 * maxMessage"},
		{"queue-reference.md", "default 1,000,000, maximum 10,000,000", "defaultMaxDelayed = 1_000_000"},
		{"queue-reference.md", "default 1,000,000, maximum 10,000,000", "maxDelayed = 10_000_000"},
		{"queues.md", "default is 20 for `quorum`", "quorumDeliveryLimit = 20"},
		{"delivery.md", "are redelivered after 10 s", "silentMargin = 2 * time.Second"},
		{"design/queues.md", "| 3 s, since it sent", "FreshFor = 3 * time.Second"},
		{"design/transport.md", "at most 128 parts", "maxMergedRequests = 128"},
		{"design/queues.md", "Up to four full batches", "maxAhead = 4"},
		{"design/queues.md", "up to 100 ms for its predecessor", "predecessorWait = 100 * time.Millisecond"},
		{"design/queues.md", "wait up to 20 ms for others", "gatherAcks = 20 * time.Millisecond"},
		{"design/queues.md", "four times the duration of a commit", "gatherCommits = 4"},
		{"design/queues.md", "or 200 ms in a temporary queue", "gatherLazyAcks = 200 * time.Millisecond"},
		{"limits.md", "| Topology of a streams group | 1 MiB,", "MaxBytes = 1 << 20"},
		{"limits.md", "and 10,000 subtopologies", "MaxSubtopologies = 10_000"},
		{"limits.md", "| Tasks per streams group | 100,000,", "MaxTasks = 100_000"},
		{"limits.md", "may read 1,000,000 partitions", "MaxInputs = 1_000_000"},
		{"upgrade.md", "\n| 25 | ", "BalsaLevel = 25"},
		{"limits.md", "group in a partition | 100,000,", "MaxOpen = 100_000"},
		{"limits.md", "wait for earlier ones | 10,000 |", "maxWaiting = 10_000"},
		{"limits.md", "| A request | 256 KiB,", "MaxPlain = 256 << 10"},
		{"limits.md", "| Frames of a message | 1,024 |", "MaxFrames = 1024"},
		{"limits.md", "| 180 bytes,", "maxEnvelope = 180"},
		{"limits.md", "| Subscriptions of a socket | 100,000,", "maxSubscriptions = 100_000"},
		{"limits.md", "a point every 10 s", "HistoryStep = 10 * time.Second"},
		{"limits.md", "Lag charts per broker | 10,000 |", "maxSeries = 10_000"},
		{"limits.md", "page of messages | 64 MiB |", "readBytes = 64 << 20"},
		{"limits.md", "of a value | 128 KiB;", "shownBytes = 128 << 10"},
		{"limits.md", "; 16 KiB for binary data", "dumpedBytes = 16 << 10"},
		{"limits.md", "Readable batch | 31 MiB |", "maxRelayAnswer = 31 << 20"},
		{"limits.md", "in a form | 1 MiB |", "maxAreaBytes = 1 << 20"},
		{"limits.md", "the newest 50 records", "messagesPerPage = 50"},
		{"limits.md", "Groups per page | 100 |", "rowsPerPage = 100"},
		{"limits.md", "pages per broker | 32 |", "maxStreams = 32"},
		{"limits.md", "32 per user", "maxUserSessions = 32"},
		{"limits.md", "4,096 in total", "maxSessions = 4096"},
		{"design/console.md", "pauses 400 times", "pauseFactor = 400"},
		{"upgrade.md", "\n| 2 | Transactions, compaction and the journal. |", "FormatVersion = 2"},
		{"upgrade.md", "\n| 3 | Queues. ", "QueuesFormat = 3"},
		{"design/liveness.md", "| lease, its renewal | 3 s", "def(&t.MetadataLease, 3*time.Second)"},
		{"design/liveness.md", "| isolation | 5 s", "def(&t.Isolation, 5*time.Second)"},
		{"design/liveness.md", "| unreachable | 8 s", "def(&t.Unheard, t.ConnPing+t.ConnSilence+4*time.Second)"},
		{"design/liveness.md", "| disk probe, stall | 2 s", "def(&t.Probe, 2*time.Second)"},
		{"design/liveness.md", "stall | 2 s, 10 s", "def(&t.Stall, max(10*time.Second, t.Heartbeat))"},
		{"design/liveness.md", "| silence | 1.5 s", "def(&t.Silence, 1500*time.Millisecond)"},
		{"design/liveness.md", "| ping between brokers | 250 ms", "def(&t.Ping, 250*time.Millisecond)"},
		{"design/liveness.md", "| ping and silence of a connection | 1 s, 3 s", "def(&t.ConnSilence, 3*time.Second)"},
		{"design/liveness.md", "| gossip probe, its timeout | 500 ms, 250 ms", "def(&t.GossipProbeInterval, 500*time.Millisecond)"},
		{"design/liveness.md", "| scan of the local groups | 500 ms", "def(&t.Scan, 500*time.Millisecond)"},
		{"design/liveness.md", "| a round: timeout, retry | 250 ms; 30 ms", "def(&t.RoundTimeout, 250*time.Millisecond)"},
		{"design/liveness.md", "| promise to a better replica | 150 ms", "def(&t.DeferFor, 150*time.Millisecond)"},
		{"design/liveness.md", "time to win, restart | 500 ms, 2 s", "def(&t.CandidateStuck, 2*time.Second)"},
		{"design/liveness.md", "preferred replica, others | 10 ms, 400 ms", "def(&t.ColdOther, 400*time.Millisecond)"},
		{"design/liveness.md", "| unchanged commit index resent | 10 s", "def(&t.Repeat, 10*time.Second)"},
		{"design/liveness.md", "| heartbeat batching | 100 ms", "def(&t.Gather, 100*time.Millisecond)"},
		{"design/liveness.md", "| AppendEntries without progress | 30 s", "def(&o.AppendTimeout, 30*time.Second)"},
		{"design/liveness.md", "| heartbeat and election | 2 s", "def(&t.Controller.Heartbeat, 2*time.Second)"},
		{"design/liveness.md", "| lease, commit | the same, 50 ms", "t.Commit = cmp.Or(t.Commit, 50*time.Millisecond)"},
		{"design/liveness.md", "| announcement batching | 2 ms", "def(&t.Announce, 2*time.Millisecond)"},
		{"design/liveness.md", "announced, tables compared | 1 s, 3 s", "def(&t.AntiEntropy, 3*time.Second)"},
		{"design/liveness.md", "gets no new replicas after | 2 s", "def(&t.FenceAfter, 2*time.Second)"},
		{"design/liveness.md", "| clocks compared | 10 s", "def(&t.Clock, 10*time.Second)"},
	} {
		page, err := Pages.ReadFile(c.page)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(page), c.says) {
			t.Errorf("docs/%s does not say %q: correct the table in this test", c.page, c.says)
		}
		if !strings.Contains(code, c.code) {
			t.Errorf("the code does not have %q: correct docs/%s, which says %q, and this table", c.code, c.page, c.says)
		}
	}
}

// Every test that the manual names exists. A name that follows -run or ends with * is a prefix.
func TestNamedTestsExist(t *testing.T) {
	tests := sources(t, "_test.go")
	name := regexp.MustCompile(`(-run )?\b((?:Test|Fuzz)[A-Z]\w+)(\*?)`)
	err := fs.WalkDir(Pages, ".", func(page string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := Pages.ReadFile(page)
		for _, m := range name.FindAllStringSubmatch(string(b), -1) {
			declared := "func " + m[2]
			if m[1] == "" && m[3] == "" {
				declared += "("
			}
			if !strings.Contains(tests, declared) {
				t.Errorf("docs/%s names %s, which does not exist", page, m[2])
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

var (
	// A hash must also match mixedHex, which rules out numbers and words.
	commitHash = regexp.MustCompile(`\b[0-9a-f]{7,40}\b`)
	mixedHex   = regexp.MustCompile(`[0-9][a-f]|[a-f][0-9]`)
	pastTense  = regexp.MustCompile(`(?i)\b((earlier|previous|development) builds?|(earlier|previous|past) runs?|` +
		`ran once|(before|since) commit|found (a )?(defect|bug)s?|(was|were) fixed|previously|used to be)\b`)
	// measuredCommit matches the row in which a benchmark names the commit that it measured.
	measuredCommit = regexp.MustCompile(`^\| Balsa \| commit `)
)

// history returns the commit hash or the wording with which a line of a page tells of the past, or "".
func history(line string) string {
	if strings.HasPrefix(line, "    ") || measuredCommit.MatchString(line) {
		return ""
	}
	for _, word := range commitHash.FindAllString(line, -1) {
		if mixedHex.MatchString(word) {
			return word
		}
	}
	return pastTense.FindString(line)
}

// The manual describes the current product. Only the pages on upgrades may name commits and compare versions.
func TestPagesTellNoHistory(t *testing.T) {
	for line, want := range map[string]string{
		"It was slower in 0c13b2f7.":            "0c13b2f7",
		"Each program ran once.":                "ran once",
		"| Balsa | commit 86c49a07, measured |": "",
		"The default is 86400000.":              "",
	} {
		if got := history(line); got != want {
			t.Errorf("history(%q) = %q, want %q", line, got, want)
		}
	}

	err := fs.WalkDir(Pages, ".", func(page string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || strings.HasPrefix(page, "upgrade") {
			return err
		}
		text, err := Pages.ReadFile(page)
		for line := range strings.Lines(string(text)) {
			if found := history(line); found != "" {
				t.Errorf("docs/%s says %q, but history belongs in commit messages or in upgrade-steps.md", page, found)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// sources concatenates all test files (suffix "_test.go") or all other Go files (".go"), with white space collapsed.
func sources(t *testing.T, suffix string) string {
	var all strings.Builder
	err := filepath.WalkDir("..", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && d.Name() == ".git":
			return filepath.SkipDir
		case strings.HasSuffix(path, suffix) && strings.HasSuffix(path, "_test.go") == (suffix == "_test.go"):
			b, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			all.WriteString(strings.Join(strings.Fields(string(b)), " "))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return all.String()
}
