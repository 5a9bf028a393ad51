package simnet

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// pair is a connection from a to b, over links of 10 ms.
func pair(t *testing.T) (n *Network, a, b *Host, ab, ba net.Conn) {
	t.Helper()
	n = New(10 * time.Millisecond)
	a, b = n.Host("a"), n.Host("b")
	l, err := b.Listen("b:1")
	if err != nil {
		t.Fatal(err)
	}
	if ab, err = a.Dial(t.Context(), "b:1"); err != nil {
		t.Fatal(err)
	}
	if ba, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	return n, a, b, ab, ba
}

// A reader that waits gets the bytes when they arrive, in order, and no later; what a cut holds up comes when it heals.
func TestConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _, _, ab, ba := pair(t)
		read := func(want string, after time.Duration) {
			t.Helper()
			began, buf := time.Now(), make([]byte, len(want))
			if _, err := io.ReadFull(ba, buf); err != nil || string(buf) != want {
				t.Fatalf("%q %v, want %q", buf, err, want)
			}
			if d := time.Since(began); d != after {
				t.Fatalf("%q came after %v, want %v", want, d, after)
			}
		}
		write := func(s string) {
			if _, err := ab.Write([]byte(s)); err != nil {
				t.Error(err)
			}
		}
		go func() { // while the reader waits
			time.Sleep(time.Second)
			write("one")
			write("two")
		}()
		read("onetwo", time.Second+10*time.Millisecond)
		write("three") // before it waits
		time.Sleep(4 * time.Millisecond)
		write("four")
		read("three", 6*time.Millisecond)
		read("four", 4*time.Millisecond)
		go func() {
			n.Delay("a", "b", time.Minute)
			write("late")
			n.Delay("a", "b", 0)
			write("behind") // cannot overtake
		}()
		read("latebehind", time.Minute+10*time.Millisecond)
		n.Cut("a", "b")
		write("held up")
		go func() {
			time.Sleep(time.Hour)
			n.Heal("a", "b")
		}()
		read("held up", time.Hour)
	})
}

// Deadlines end a wait at their time, wherever they are set.
func TestConnectionDeadlines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, _, ab, ba := pair(t)
		timesOut := func(after time.Duration, f func() error) {
			t.Helper()
			began := time.Now()
			if err := f(); !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(began) != after {
				t.Fatalf("%v after %v, want a timeout after %v", err, time.Since(began), after)
			}
		}
		read := func() error {
			_, err := ba.Read(make([]byte, 10))
			return err
		}
		write := func() error {
			_, err := ab.Write(make([]byte, window))
			return err
		}
		_ = ba.SetReadDeadline(time.Now().Add(time.Second))
		timesOut(time.Second, read)
		_ = ba.SetReadDeadline(time.Time{})
		go func() {
			time.Sleep(time.Minute)
			_ = ba.SetReadDeadline(time.Now().Add(time.Second))
		}()
		timesOut(time.Minute+time.Second, read)
		_ = ba.SetReadDeadline(time.Now().Add(5 * time.Millisecond))
		if _, err := ab.Write([]byte("too late")); err != nil {
			t.Fatal(err)
		}
		timesOut(5*time.Millisecond, read)
		if err := write(); err != nil { // the window is full now
			t.Fatal(err)
		}
		_ = ab.SetWriteDeadline(time.Now().Add(time.Second))
		timesOut(time.Second, write)
		_ = ab.SetWriteDeadline(time.Time{})
		go func() {
			time.Sleep(time.Hour)
			_ = ba.SetReadDeadline(time.Time{})
			_, _ = io.CopyN(io.Discard, ba, window)
		}()
		began := time.Now()
		if err := write(); err != nil || time.Since(began) != time.Hour {
			t.Fatal(err, time.Since(began))
		}
	})
}

// Both ends learn how a connection ended: by a close behind its bytes, by a kill at once, by a loss of power not at all.
func TestConnectionEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, _, ab, ba := pair(t)
		if _, err := ab.Write([]byte("last words")); err != nil {
			t.Fatal(err)
		}
		_ = ab.Close()
		got, err := io.ReadAll(ba)
		if !bytes.Equal(got, []byte("last words")) || err != nil {
			t.Fatalf("%q %v", got, err)
		}

		_, a, _, _, ba := pair(t)
		go func() {
			time.Sleep(time.Second)
			a.Kill(false)
		}()
		if _, err := ba.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Fatal(err)
		}

		_, a, _, _, ba = pair(t)
		a.Kill(true)
		_ = ba.SetReadDeadline(time.Now().Add(time.Hour))
		if _, err := ba.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatal(err)
		}
	})
}

// Only the sender's kernel could repeat what a cut has held up.
func TestPowerLossDestroysDataBehindACut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, a, _, ab, ba := pair(t)
		if _, err := ab.Write([]byte("in transit")); err != nil {
			t.Fatal(err)
		}
		n.Cut("a", "b")
		a.Kill(true)
		n.Heal("a", "b")

		_ = ba.SetReadDeadline(time.Now().Add(time.Hour))
		if got, err := ba.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("got %d bytes and the error %v, want a timeout", got, err)
		}
	})
}
