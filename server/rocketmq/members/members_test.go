package members

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
)

func TestMembershipFollowsHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		changes := make(chan Change, 10)
		r := New[int](func(c Change) { changes <- c })
		expect := func(step, want string) {
			t.Helper()
			synctest.Wait()
			got := ""
			for len(changes) > 0 {
				c := <-changes
				slices.Sort(c.ConsumerGroups)
				got += fmt.Sprint(c)
			}
			if got != want {
				t.Fatalf("%s: the changes are %q, want %q", step, got, want)
			}
		}
		beat := func(conn int, groups ...string) {
			h := &wire.Heartbeat{ClientID: "client"}
			for _, g := range groups {
				h.Consumers = append(h.Consumers, wire.Consumer{Group: g})
			}
			r.Heartbeat(conn, "User:alice", h)
		}
		beat(1, "a", "b")
		expect("joining", "{[a b] []}")
		time.Sleep(Timeout - time.Second)
		beat(1, "a", "b")
		expect("the same heartbeat", "")
		beat(1, "a")
		expect("a heartbeat without a group", "{[b] []}")
		time.Sleep(Timeout - time.Second)
		beat(2, "a")
		r.AddProducer(2, "p")
		expect("a second connection", "{[a] []}{[] [p]}")
		if r.Heartbeat(3, "User:bob", &wire.Heartbeat{ClientID: "client"}) {
			t.Fatal("another user has taken the client ID")
		}
		if conn, _ := r.Client("client"); conn != 2 || len(r.Consumers("a")) != 2 {
			t.Fatalf("the client has connection %d, and the group %v", conn, r.Consumers("a"))
		}
		time.Sleep(time.Second)
		expect("silence", "{[a] []}")
		r.Leave(2, "", "p")
		expect("leaving", "{[] [p]}")
		r.Remove(2)
		expect("disconnecting", "{[a] []}")
		if left := len(r.clients) + len(r.consumers) + len(r.producers) + len(r.byID); left != 0 {
			t.Errorf("%d entries remain", left)
		}
	})
}
