package amqp

import (
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/persistent"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/auth"
)

// limited is a server in simulated time, with the queue q. Its settings and metadata are the test's.
type limited struct {
	t   *testing.T
	s   *Server
	m   *memoryQueues
	img func(change func(*meta.Image))
}

func withLimits(t *testing.T, settings map[string]string, test func(*limited)) {
	synctest.Test(t, func(t *testing.T) {
		c, err := config.NewBroker(settings)
		if err != nil {
			t.Fatal(err)
		}
		images := make(chan *meta.Image, 1)
		images <- meta.NewImage()
		image := func() *meta.Image { img := <-images; images <- img; return img }
		conf := func() *config.Broker { return c }
		guard := auth.New(auth.Options{Config: conf, Image: image})
		l := &limited{t: t, m: newMemory(), img: func(change func(*meta.Image)) { img := *<-images; change(&img); images <- &img }}
		l.m.queues["q"] = &memoryQueue{}
		l.s, err = New(Options{Queues: l.m, Guard: guard, Listener: listener.New(listener.Options{Config: conf, Image: image, Guard: guard})})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			synctest.Wait()
			if n := l.s.o.Listener.PartialInputBytes(); n != 0 {
				t.Errorf("%d bytes stay charged after all clients have gone", n)
			}
			_ = l.s.Close(t.Context())
		})
		test(l)
	})
}

func (l *limited) connect() *raw {
	here, there := net.Pipe()
	l.t.Cleanup(func() { _ = here.Close() })
	go l.s.ServeConn(there, "AMQP", auth.Identity{Principal: auth.Anonymous})
	return connect(l.t, here, 0)
}

func (l *limited) quota(name string, bytesPerSecond float64) {
	l.img(func(img *meta.Image) {
		img.ClientQuotas = &meta.Quotas{Values: persistent.MapOf(map[meta.QuotaEntity]map[string]float64{
			{User: meta.QuotaName{Kind: meta.DefaultName}}: {name: bytesPerSecond},
		})}
	})
}

func (l *limited) password(password string) {
	l.img(func(img *meta.Image) {
		img.Users = &meta.Users{ByName: persistent.MapOf(map[string]meta.User{
			"guest": {meta.ScramSHA256: auth.NewCredential(meta.ScramSHA256, password)},
		})}
	})
}

func messageFrames(channel uint16, size int) []byte {
	return wire.AppendContent(wire.AppendPublish(nil, channel, "", "q", false), channel, nil, make([]byte, size), wire.FrameMin)
}

// roundTrip returns when the broker has handled everything that was sent before.
func (r *raw) roundTrip() {
	r.t.Helper()
	r.method(1, &wire.BasicQos{})
	expectRaw[wire.BasicQosOk](r)
}

// smallBudget is raised to 17 MiB, which fits the largest message.
var smallBudget = map[string]string{"balsa.partial.input.max.bytes": "4194304", "socket.request.max.bytes": "4194304"}

func TestTransactionsOfAllChannelsShareOneBudget(t *testing.T) {
	withLimits(t, smallBudget, func(l *limited) {
		r := l.connect()
		for channel := uint16(2); channel <= 10; channel++ {
			r.method(channel, &wire.ChannelOpen{})
			expectRaw[wire.ChannelOpenOk](r)
			r.method(channel, &wire.TxSelect{})
			expectRaw[wire.TxSelectOk](r)
		}
		go func() {
			for channel := uint16(2); channel <= 10; channel++ {
				_, _ = r.conn.Write(messageFrames(channel, 4<<20))
			}
		}()
		if m := expectRaw[wire.ConnectionClose](r); m.ReplyCode != wire.ResourceError || !strings.Contains(m.ReplyText, "balsa.partial.input.max.bytes") {
			l.t.Errorf("closed with %d %s", m.ReplyCode, m.ReplyText)
		}
	})
}

func TestEndOfATransactionFreesItsMemory(t *testing.T) {
	withLimits(t, smallBudget, func(l *limited) {
		r := l.connect()
		r.method(1, &wire.TxSelect{})
		expectRaw[wire.TxSelectOk](r)
		for range 5 {
			r.send(messageFrames(1, 1<<20))
			r.method(1, &wire.TxCommit{})
			expectRaw[wire.TxCommitOk](r)
			r.send(messageFrames(1, 1<<20))
			r.method(1, &wire.TxRollback{})
			expectRaw[wire.TxRollbackOk](r)
		}
		r.send(messageFrames(1, 1<<20))
		r.method(1, &wire.ChannelClose{})
		expectRaw[wire.ChannelCloseOk](r)
		if n := l.s.o.Listener.PartialInputBytes(); n != 0 {
			l.t.Errorf("%d bytes stay charged", n)
		}
	})
}

func TestPartialMessagesDelayOthersByLessThanASecond(t *testing.T) {
	withLimits(t, smallBudget, func(l *limited) {
		frames := messageFrames(1, 4<<20)
		var stalled []*raw
		for range 20 {
			r := l.connect()
			stalled = append(stalled, r)
			go func() { _, _ = r.conn.Write(frames[:len(frames)-100]) }()
		}
		time.Sleep(10 * time.Second)
		if n := l.s.o.Listener.PartialInputBytes(); n > 34<<20 || n < 8<<20 {
			l.t.Errorf("%d bytes are charged", n)
		}
		r, began := l.connect(), time.Now()
		r.send(messageFrames(1, 8<<20))
		r.roundTrip()
		if took := time.Since(began); took >= time.Second || len(bodies(l.m, "q")) != 1 {
			l.t.Errorf("%d messages after %v", len(bodies(l.m, "q")), took)
		}
		time.Sleep(time.Second)
		if open := len(l.s.Connections()); open > len(stalled)/2 {
			l.t.Errorf("%d connections are still open", open)
		}
	})
}

func TestProducerQuotaSlowsPublishing(t *testing.T) {
	withLimits(t, nil, func(l *limited) {
		l.quota(meta.QuotaProducerRate, 10_000)
		r, began := l.connect(), time.Now()
		for range 100 {
			r.send(messageFrames(1, 10_000))
		}
		r.roundTrip()
		// A quota permits a burst of ten seconds, and at most twice its rate in the long run.
		if took := time.Since(began); took < 40*time.Second || took > 150*time.Second || len(bodies(l.m, "q")) != 100 {
			l.t.Errorf("%d messages of 10 kB took %v at 10 kB/s", len(bodies(l.m, "q")), took)
		}
	})
}

func TestConsumerQuotaSlowsDeliveries(t *testing.T) {
	for _, get := range []bool{false, true} {
		withLimits(t, nil, func(l *limited) {
			l.quota(meta.QuotaConsumerRate, 1000)
			r, began := l.connect(), time.Now()
			if !get {
				r.method(1, &wire.BasicConsume{Queue: "q", NoAck: true})
				expectRaw[wire.BasicConsumeOk](r)
			}
			for range 50 {
				r.send(messageFrames(1, 2000))
				if get {
					r.method(1, &wire.BasicGet{Queue: "q", NoAck: true})
				}
				for f := (wire.Frame{}); f.Kind != wire.FrameBody; {
					var err error
					if f, err = r.next(); err != nil {
						l.t.Fatal(err)
					}
				}
			}
			if took := time.Since(began); took < 40*time.Second || took > 150*time.Second {
				l.t.Errorf("basic.get %v: 100 kB took %v at 1 kB/s", get, took)
			}
		})
	}
}

func TestSessionEndsWithAChangedPassword(t *testing.T) {
	settings := map[string]string{
		"listener.security.protocol.map": "AMQP:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT", "sasl.enabled.mechanisms": "PLAIN",
	}
	withLimits(t, settings, func(l *limited) {
		l.password("guest")
		stale, updated, wrong := l.connect(), l.connect(), l.connect()
		time.Sleep(10*time.Minute + time.Second)
		stale.roundTrip() // an unchanged password keeps the session
		l.password("new")
		updated.method(0, &wire.ConnectionUpdateSecret{NewSecret: []byte("new")})
		expectRaw[wire.ConnectionUpdateSecretOk](updated)
		wrong.method(0, &wire.ConnectionUpdateSecret{NewSecret: []byte("guest")})
		if m := expectRaw[wire.ConnectionClose](wrong); m.ReplyCode != wire.NotAllowed {
			l.t.Errorf("a wrong secret: %d %s", m.ReplyCode, m.ReplyText)
		}
		changed := time.Now()
		go l.s.o.Guard.Follow(l.t.Context(), func() <-chan struct{} { return nil })
		if m := expectRaw[wire.ConnectionClose](stale); m.ReplyCode != wire.ConnectionForced ||
			time.Since(changed) > time.Second {
			l.t.Errorf("after %v: %d %s", time.Since(changed), m.ReplyCode, m.ReplyText)
		}
		time.Sleep(10 * time.Minute)
		updated.roundTrip()
	})
}
