package gateway

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/holdup"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue/router"
)

var (
	deadTopic    = &meta.Topic{ID: meta.TopicID{1}, Name: "dead"}
	healthyTopic = &meta.Topic{ID: meta.TopicID{2}, Name: "healthy"}
)

// smallGateway returns a gateway that can only reserve memory, and its pool Publishes.
func smallGateway() (*Gateway, *memory.Pool) {
	g := &Gateway{o: Options{Memory: memory.NewBudget(256 << 20), Guard: auth.Open()}}
	return g, &g.o.Memory.Publishes
}

func writerOf(g *Gateway, front FrontEnd) *Writer {
	return g.Open(Client{FrontEnd: front, Connection: "client"}).Writer("test")
}

func TestOnlyASmallMessageOfAnIdleTopicPassesAFullPool(t *testing.T) {
	g, pool := smallGateway()
	w := writerOf(g, RocketMQ)
	pool.Add(pool.Limit())
	expect := func(what string, size int, want bool) {
		t.Helper()
		if err := w.AwaitRoomIn(expired, healthyTopic, size); (err == nil) != want {
			t.Errorf("reserving %s in a full pool: %v, want passed = %v", what, err, want)
		}
	}
	expect("a small message", 100, true)
	expect("a large message", 1<<20, false)

	owner := pool.OwnerOf(healthyTopic.ID)
	owner.Add(100)
	expect("a small message behind an unstored one", 100, false)
	owner.Release(100)

	// Clients that write to ever more topics must not take unlimited memory.
	pool.Add(pool.Limit())
	expect("a small message at twice the limit", 100, false)
}

func TestRocketMQReaderGivesUpOnMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, pool := smallGateway()
		w := writerOf(g, RocketMQ)
		pool.Add(pool.Limit())
		for i, want := range []time.Duration{20 * time.Second, 0} {
			began := time.Now()
			err := w.AwaitRoomIn(t.Context(), healthyTopic, 1<<20)
			if waited := time.Since(began); !errors.Is(err, errPublishesFull) || waited != want {
				t.Errorf("send %d to a full pool: %v after %v, want a refusal after %v", i, err, waited, want)
			}
		}
	})
}

// The line of a busy topic can be longer than a send may wait. A client that always started at its end would starve.
func TestRefusedWriterKeepsItsPlaceInTheLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 1 << 20
		g, pool := smallGateway()
		pool.Add(pool.Limit())
		refused := writerOf(g, RocketMQ)
		if err := refused.AwaitRoomIn(t.Context(), healthyTopic, size); !errors.Is(err, errPublishesFull) {
			t.Fatalf("a send to a full pool gave %v, want a refusal", err)
		}

		// When the refused writer may wait again, a newcomer is already waiting.
		time.Sleep(frontEnds[RocketMQ].memoryPatience + time.Second)
		served := make(chan string, 2)
		send := func(name string, w *Writer) {
			if w.AwaitRoomIn(t.Context(), healthyTopic, size) == nil {
				served <- name
			}
		}
		go send("the newcomer", writerOf(g, RocketMQ))
		time.Sleep(time.Second)
		go send("the refused writer", refused)
		synctest.Wait()

		pool.Release(1) // This is room for one message.
		if first := <-served; first != "the refused writer" {
			t.Errorf("%s was served first, want the refused writer", first)
		}
	})
}

// Each protocol slows down its smallest unit: a request, a link or a connection.
func TestStalledTopicHoldsUpOnlyItsOwnMessages(t *testing.T) {
	const never = time.Hour
	for front, want := range map[FrontEnd]struct {
		err   error
		after time.Duration
	}{
		RocketMQ: {errPublishesFull, giveUpAfter},
		HTTP:     {errPublishesFull, giveUpAfter},
		AMQP10:   {nil, waitCheck},
		AMQP:     {nil, never},
		ZeroMQ:   {nil, never},
	} {
		synctest.Test(t, func(t *testing.T) {
			g, pool := smallGateway()
			stalled, half := pool.OwnerOf(deadTopic.ID), pool.Limit()/2+1
			stalled.Add(half)
			defer time.AfterFunc(never, func() { stalled.Release(half) }).Stop()

			w, began := writerOf(g, front), time.Now()
			err := w.AwaitRoomIn(t.Context(), deadTopic, 1<<20)
			if waited := time.Since(began); !errors.Is(err, want.err) || waited != want.after {
				t.Errorf("%s: a stalled topic gave %v after %v, want %v after %v",
					front, err, waited, want.err, want.after)
			}
			if err := w.AwaitRoomIn(expired, healthyTopic, 1<<20); err != nil {
				t.Errorf("%s: a healthy topic gave %v, want room at once", front, err)
			}
		})
	}
}

func TestWaitingClientIsListedWithItsTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, pool := smallGateway()
		stalled, half := pool.OwnerOf(deadTopic.ID), pool.Limit()/2+1
		stalled.Add(half)
		go writerOf(g, AMQP).AwaitRoomIn(t.Context(), deadTopic, 100)

		listed := func() (list []holdup.Holdup) {
			time.Sleep(2 * holdup.Notable)
			for _, e := range g.o.Memory.Holdups.List() {
				list = append(list, e.Holdup)
			}
			return list
		}
		want := []holdup.Holdup{{Queue: "dead", Client: "client", Reason: holdup.Memory}}
		if got := listed(); !slices.Equal(got, want) {
			t.Errorf("while the client waits, the board has %v, want %v", got, want)
		}

		stalled.Release(half)
		if got := listed(); len(got) > 0 {
			t.Errorf("afterwards, the board has %v, want nothing", got)
		}
	})
}

func TestIdleSessionsTakeNoShare(t *testing.T) {
	g, _ := smallGateway()
	s := g.Open(Client{FrontEnd: AMQP})
	alone := s.Window()
	for range 4000 {
		g.Open(Client{FrontEnd: AMQP})
	}
	if crowded := s.Window(); crowded != alone {
		t.Errorf("beside idle sessions, the window is %d bytes, want %d as without them", crowded, alone)
	}
}

func TestAnnouncedMessageKeepsItsRoomOnlyBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, pool := smallGateway()
		if err := writerOf(g, AMQP).AwaitRoomIn(t.Context(), healthyTopic, 1<<20); err != nil || pool.Used() != 1<<20 {
			t.Fatalf("announcing 1 MiB gave %v and reserved %d bytes, want that size", err, pool.Used())
		}

		time.Sleep(2 * memory.Patience)
		if pool.Used() != 0 {
			t.Errorf("%d bytes stay reserved for a body that never comes, want none", pool.Used())
		}
	})
}

// sized is a payload of which only the size and the target are used.
type sized struct {
	payload
	bytes int
}

func (s sized) size() int                       { return s.bytes }
func (sized) authorize() error                  { return nil }
func (sized) targets() ([]router.Target, error) { return []router.Target{{Topic: healthyTopic}}, nil }

// A complete message that waited for a second turn would hold up the input of all other clients. Their messages would
// then arrive late too, and the pool Input would never drain.
func TestLateMessageDoesNotWaitForASecondTurn(t *testing.T) {
	const size = 1 << 20
	for percentUsed, passes := range map[int64]bool{55: true, 80: false} {
		synctest.Test(t, func(t *testing.T) {
			g, pool := smallGateway()
			w := writerOf(g, AMQP)
			testkit.Must(t, w.AwaitRoomIn(t.Context(), healthyTopic, size))

			// While the body arrives, the reservation expires, and other publishers take the topic's share.
			time.Sleep(2 * memory.Patience)
			pool.OwnerOf(healthyTopic.ID).Add(pool.Limit() * percentUsed / 100)

			if _, err := w.reserve(expired, sized{bytes: size}); (err == nil) != passes {
				t.Errorf("with %d %% of the pool in use, the late message gave %v", percentUsed, err)
			}
			if _, err := w.reserve(expired, sized{bytes: size}); err == nil {
				t.Errorf("with %d %% of the pool in use, the next message has passed without a turn", percentUsed)
			}
		})
	}
}

// If the pool is too full to let a late message pass, it waits only for the next room, and not for the whole line.
func TestLateMessageWaitsAtTheHeadOfTheLine(t *testing.T) {
	for _, size := range []int{1 << 20, 8 << 20} {
		synctest.Test(t, func(t *testing.T) {
			g, pool := smallGateway()
			late := writerOf(g, AMQP)
			testkit.Must(t, late.AwaitRoomIn(t.Context(), healthyTopic, size))

			// While the body arrives, the reservation expires, the pool fills, and a newcomer begins to wait.
			time.Sleep(2 * memory.Patience)
			pool.Add(pool.Limit())
			served := make(chan string, 2)
			go func() {
				if writerOf(g, AMQP).AwaitRoomIn(t.Context(), healthyTopic, size) == nil {
					served <- "the newcomer"
				}
			}()
			time.Sleep(time.Second)
			go func() {
				if _, err := late.reserve(t.Context(), sized{bytes: size}); err == nil {
					served <- "the late message"
				}
			}()
			synctest.Wait()

			pool.Release(1) // This is room for one message.
			if first := <-served; first != "the late message" {
				t.Errorf("%s was served first, want the late message of %d bytes", first, size)
			}
		})
	}
}

// The session's earlier messages may be far back in a slow queue. The listener would take a complete message that waits
// for them for one whose destination is stuck, and evict its client.
func TestMessageWaitsForItsWindowOnlyBeforeItIsRead(t *testing.T) {
	for _, size := range []int{1 << 20, 8 << 20} {
		synctest.Test(t, func(t *testing.T) {
			g, pool := smallGateway()
			w := writerOf(g, AMQP)
			w.s.unstored.Hold(1 << 20)
			testkit.Must(t, w.AwaitRoomIn(t.Context(), healthyTopic, size))

			// While the body arrives, the pool becomes crowded, which closes the window.
			time.Sleep(2 * memory.Patience)
			pool.OwnerOf(deadTopic.ID).Add(pool.Limit() * 8 / 10)

			if _, err := w.reserve(expired, sized{bytes: size}); err != nil {
				t.Errorf("the complete message of %d bytes gave %v, want room at once", size, err)
			}
			if err := w.AwaitRoomIn(expired, nil, size); err == nil {
				t.Errorf("the next message of %d bytes has passed a closed window", size)
			}
		})
	}
}
