package kafka

import (
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/auth"
)

func TestEachKindOfChangeHasItsAuditLine(t *testing.T) {
	t.Parallel()
	var log lockedLog
	_, addr := groupServer(t, nil, func(o *testOptions) {
		logger := slog.New(slog.NewTextHandler(&log, nil))
		o.Guard = auth.New(auth.Options{Config: config.Default, Image: o.Node.Image, Logger: logger})
	})
	ctx, adm := t.Context(), adminOf(groupClient(t, addr))
	must := func(_ any, err error) { t.Helper(); testkit.Must(t, err) }
	start := kadm.Offsets{"t": {0: {Topic: "t"}, 1: {Topic: "t", Partition: 1}}}
	first := kadm.TopicsSet{"t": {0: {}}}
	quota := kadm.AlterClientQuotaEntry{
		Entity: kadm.ClientQuotaEntity{{Type: "user"}, {Type: "client-id", Name: new("c")}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1e6}},
	}
	acls := kadm.NewACLs().Allow("User:ann").AllowHosts("*").Topics("t").Operations(kadm.OpRead).
		ResourcePatternType(kadm.ACLPatternLiteral)

	must(adm.CreateTopic(ctx, 2, 1, nil, "t"))
	must(adm.DeleteRecords(ctx, kadm.Offsets{"t": {0: {Topic: "t"}}}))
	must(adm.CommitOffsets(ctx, "g", start))
	must(adm.DeleteOffsets(ctx, "g", first))
	must(adm.DeleteGroups(ctx, "g", "missing"))
	must(adm.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{quota}))
	must(adm.CreateACLs(ctx, acls))
	must(adm.DeleteACLs(ctx, acls))
	must(adm.AlterUserSCRAMs(ctx, nil,
		[]kadm.UpsertSCRAM{{User: "ann", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret"}}))

	for _, want := range []string{
		`api=CreateTopics what="created topic t (partitions=2, replicas=1)"`,
		`api=DeleteRecords what="deleted records of topic t (partition 0 before offset 0)"`,
		`api=OffsetDelete what="deleted the offsets in topic t (partition 0) for group g"`,
		`api=DeleteGroups what="deleted group g"`,
		`api=AlterClientQuotas what="changed the quotas of user client-id c (producer_byte_rate=1000000)"`,
		`api=CreateAcls what="added `,
		`api=DeleteAcls what="removed `,
		`api=AlterUserScramCredentials what="set SCRAM-SHA-256 of user ann"`,
	} {
		if count := strings.Count(log.String(), want); count != 1 {
			t.Errorf("the audit log has %d lines with %s, want one:\n%s", count, want, log.String())
		}
	}
}

// lockedLog collects the lines that a server writes.
type lockedLog struct {
	mu   sync.Mutex // guards text
	text strings.Builder
}

func (l *lockedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *lockedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}
