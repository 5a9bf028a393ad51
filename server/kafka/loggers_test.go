package kafka

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/protocol"
)

func TestLoggers(t *testing.T) {
	const kind = kmsg.ConfigResourceTypeBrokerLogger
	logger := slog.New(loglevel.New(slog.LevelInfo).Handler(slog.DiscardHandler))
	s, err := newServer(Options{Node: newMetaNode(1, 2), Logger: logger})
	if err != nil {
		t.Fatal(err)
	}
	is := func(name, want string) {
		t.Helper()
		got := describeOne(t, s, kind, "1", 4, name).Configs
		if len(got) != 1 || text(got[0].Value) != want || got[0].Source != kmsg.ConfigSourceDynamicBrokerLoggerConfig || got[0].ReadOnly {
			t.Errorf("%s, want %s: %+v", name, want, got)
		}
	}
	if got := describeOne(t, s, kind, "1", 4).Configs; len(got) != len(loglevel.Names()) {
		t.Errorf("%+v", got)
	}
	for _, c := range []struct {
		broker string
		ops    []string
		code   int16
		msg    string
		raft   string // the level of raft afterwards
	}{
		{"1", []string{"raft=DEBUG"}, 0, "", "DEBUG"},
		{"1", []string{"root=WARN"}, 0, "", "DEBUG"},
		{"1", []string{"!raft"}, 0, "", "WARN"},
		{"1", []string{"raft=DEBUG", "none=INFO"}, protocol.InvalidConfig, "Logger none does not exist!", "WARN"},
		{"1", []string{"raft=VERBOSE"}, protocol.InvalidConfig, "Valid log levels are DEBUG, ERROR, FATAL, INFO, TRACE, WARN", "WARN"},
		{"1", []string{"raft"}, protocol.InvalidConfig, "to null", "WARN"},
		{"1", []string{"!root"}, protocol.InvalidRequest, "root logger is not allowed", "WARN"},
		{"1", []string{"+raft=DEBUG"}, protocol.InvalidRequest, "APPEND operation", "WARN"},
		{"1", []string{"?raft=DEBUG"}, protocol.InvalidRequest, "Unknown operation type 9", "WARN"},
		{"2", []string{"raft=DEBUG"}, protocol.InvalidRequest, "Unexpected broker id", "WARN"},
	} {
		got := incremental(t, s, false, kind, c.broker, c.ops...)
		if got.ErrorCode != c.code || !strings.Contains(text(got.ErrorMessage), c.msg) {
			t.Errorf("%v: %d %s", c.ops, got.ErrorCode, text(got.ErrorMessage))
		}
		is("raft", c.raft)
	}
	if got := incremental(t, s, true, kind, "1", "raft=TRACE"); got.ErrorCode != 0 {
		t.Errorf("%+v", got)
	}
	is("raft", "WARN") // it was only validated
	if loglevel.For(logger, loglevel.Raft).Enabled(t.Context(), slog.LevelInfo) {
		t.Error("the logger does not follow")
	}
	req := kmsg.NewPtrAlterConfigsRequest()
	req.Resources = []kmsg.AlterConfigsRequestResource{{ResourceType: kind, ResourceName: "1"}}
	if got := call[*kmsg.AlterConfigsResponse](t, s, req, 2).Resources[0]; got.ErrorCode != protocol.InvalidRequest || !strings.Contains(text(got.ErrorMessage), "BROKER_LOGGER") {
		t.Errorf("%+v", got)
	}
}
