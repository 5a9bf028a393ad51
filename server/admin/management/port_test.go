package management

import (
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/auth"
)

// More writes arrive than the HTTP port and the API handle at once. Those that wait for the API must not keep the port's handler slots, which
// other paths need, and which the running writes need after each read of their body.
func TestParallelWritesDoNotBlockTheHTTPPort(t *testing.T) {
	const writes, portSlots = 200, 128
	a := &handlers{slots: make(chan struct{}, maxRequests)}
	entered, proceed := make(chan struct{}, writes+1), make(chan struct{})
	limited := a.limited(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			<-proceed
		}
		if err := decodeBody(r, &object{}); err != nil {
			w.WriteHeader(http.StatusBadRequest)
		}
	}))
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		entered <- struct{}{}
		limited.ServeHTTP(w, r)
	})}
	server.SetKeepAlivesEnabled(false)
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var serving, writing sync.WaitGroup
	defer serving.Wait()
	defer server.Close()
	serving.Go(func() {
		ports := listener.New(listener.Options{Guard: auth.Open()})
		_ = ports.RunHTTP(socket, listener.HTTP{Server: server, Probe: func(*http.Request) bool { return false }})
	})

	client := &http.Client{Transport: &http.Transport{}, Timeout: 30 * time.Second}
	send := func(method, path, body string) {
		request, _ := http.NewRequestWithContext(t.Context(), method, "http://"+socket.Addr().String()+path, strings.NewReader(body))
		response, err := client.Do(request)
		if err != nil {
			t.Error(err)
			return
		}
		defer response.Body.Close()
		if _, err := io.Copy(io.Discard, response.Body); err != nil || response.StatusCode != http.StatusOK {
			t.Errorf("%s %s: %s, %v", method, path, response.Status, err)
		}
	}
	for range writes {
		writing.Go(func() { send(http.MethodPut, "/api/queues/%2F/q", `{"durable": true}`) })
	}
	for range portSlots {
		select {
		case <-entered:
		case <-time.After(client.Timeout):
			t.Fatal("the requests did not reach the handler")
		}
	}
	send(http.MethodGet, "/metrics", "")
	close(proceed)
	writing.Wait()
}
