package console_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestChangeIsAuditedOnceWithItsDetails(t *testing.T) {
	t.Parallel()
	b := start(t)
	read := 0
	expectLine := func(want string) {
		t.Helper()
		var all strings.Builder
		_, _ = b.log.WriteTo(&all)
		log := all.String()[read:]
		read = all.Len()
		if strings.Count(log, "user=") != 1 || !strings.Contains(log, want) || strings.Contains(log, "hunter2") {
			t.Errorf("want one line with %s:\n%s", want, log)
		}
	}
	for _, c := range [][]string{
		{
			"t (partitions=2, replicas=1, retention.ms=3600000)",
			"create-topic", "topic", "t", "partitions", "2", "settings", "retention.ms = 1h\r\n",
		},
		{"t (partitions=150)", "add-partitions", "topic", "t", "partitions", "150"},
		{"TOPIC t (unset retention.ms)", "unset-setting", "topic", "t", "name", "retention.ms"},
		{
			"password=[hidden]",
			"set-setting", "broker", "1", "name", "listener.name.x.ssl.key.password", "value", "hunter2",
		},
		{"c (producer_byte_rate=1000000)", "set-quota", "client", "c", "value", "1000000"},
		{`x-max-length\":5`, "declare-queue", "queue", "q", "arguments", "x-max-length=5"},
		{"DELETE /api/queues/%2F/q", "delete-queue", "queue", "q"},
		{"/v1/brokers/1/drain", "undrain", "broker", "1"},
	} {
		b.expect(c[1], b.try(c[1], c[2:]...), http.StatusOK, "")
		expectLine(c[0])
	}
	var moves kadm.AlterPartitionAssignmentsReq
	for p := range int32(151) { // The last one does not exist.
		moves.Assign("t", p, []int32{1})
	}
	_, err := kadm.NewClient(b.kafka).AlterPartitionAssignments(t.Context(), moves)
	testkit.Must(t, err)
	var log strings.Builder
	_, _ = b.log.WriteTo(&log)
	if named := strings.Count(log.String()[read:], " to 1"); named != 150 {
		t.Errorf("the audit log names %d of 150 targets:\n%s", named, log.String()[read:])
	}
	b.expect("a misspelled setting", b.try("create-topic?preview=true", "topic", "u", "settings", "retention=1"),
		http.StatusConflict, "retention")
}
