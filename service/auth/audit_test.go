package auth

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The first denial is logged immediately. Repeats are counted and logged at the end of the minute, even if the client
// has stopped.
func TestRefusalsAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out lines
		g := guard(t, map[string]string{"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"})
		g.log = slog.New(slog.NewTextHandler(&out, nil))
		alice := Identity{Principal: "User:alice", Host: "10.0.0.1"}
		frame := []byte("orders") // a name in a request buffer, which is reused
		for range 5 {
			if g.Check(alice, "Fetch", kmsg.ACLOperationRead, topic, unsafe.String(&frame[0], len(frame))) {
				t.Fatal("allowed")
			}
		}
		if n := strings.Count(out.String(), "audit=denied"); n != 1 || !strings.Contains(out.String(), `"TOPIC orders"`) {
			t.Errorf("%d lines:\n%s", n, out.String())
		}
		copy(frame, "xxxxxx")
		out.Reset()
		time.Sleep(auditInterval + time.Second)
		synctest.Wait()
		if s := out.String(); !strings.Contains(s, "again=4") || !strings.Contains(s, `"TOPIC orders"`) {
			t.Errorf("after a minute: %s", s)
		}
		out.Reset()
		g.Check(alice, "Fetch", kmsg.ACLOperationRead, topic, "orders")
		if !strings.Contains(out.String(), "audit=denied") {
			t.Error("the first refusal of the next minute is not logged")
		}
	})
}

// A client that invents names cannot fill the memory or the log.
func TestRefusalsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out lines
		g := guard(t, map[string]string{"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"})
		g.log = slog.New(slog.NewTextHandler(&out, nil))
		for i := range auditKinds + 500 {
			g.Check(Identity{Principal: "User:alice"}, "Fetch", kmsg.ACLOperationRead, topic, fmt.Sprint(i, strings.Repeat("x", 10_000)))
		}
		if n := strings.Count(out.String(), "\n"); n != auditKinds || len(out.String()) > auditKinds*2000 {
			t.Errorf("%d lines, %d bytes", n, len(out.String()))
		}
		out.Reset()
		time.Sleep(auditInterval + time.Second)
		synctest.Wait()
		if s := out.String(); strings.Count(s, "\n") != 1 || !strings.Contains(s, "others=500") {
			t.Errorf("after a minute: %s", s)
		}
	})
}

// An unauthorized client can send a path of many megabytes. Only its beginning is logged and remembered.
func TestLongPathsAreCut(t *testing.T) {
	var out bytes.Buffer
	g := guard(t, map[string]string{"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"})
	g.log = slog.New(slog.NewTextHandler(&out, nil))
	g.Check(Identity{Principal: "User:alice"}, "GET /"+strings.Repeat("x", 1<<20), kmsg.ACLOperationRead, topic, "orders")
	if out.Len() > 1000 || !strings.Contains(out.String(), "GET /xxx") {
		t.Errorf("the line has %d bytes", out.Len())
	}
	for r := range g.audit.repeats {
		if len(r.api) > auditAPI {
			t.Errorf("%d bytes of the path are kept", len(r.api))
		}
	}
}
