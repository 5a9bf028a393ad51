package browser

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// BenchmarkBesideRabbitMQ opens the same three pages in the console and in RabbitMQ's management page. Each cluster has three nodes and 1,000
// quorum queues, and runs alone. open-ms is the median time from entering the address until the page shows its data. Scripts and styles are in the cache.
func BenchmarkBesideRabbitMQ(b *testing.B) {
	b.Run("Balsa", func(b *testing.B) {
		root := start(b, false, nil).console(1)
		declareQueues(b, root)
		window := newTab(b, root, lightWide)
		timePage(b, window, "overview", "/console/overview", "Ready in queues")
		timePage(b, window, "queues", "/console/queues", "queue-000")
		timePage(b, window, "queue", "/console/queue?vhost=%2F&queue=queue-500", "queue-500")
	})
	b.Run("RabbitMQ", func(b *testing.B) {
		ctx, cancel := context.WithTimeout(b.Context(), 2*patience)
		defer cancel()
		rabbit, err := peers.StartRabbitMQ(ctx, b.TempDir(), true)
		if errors.Is(err, peers.ErrUnavailable) {
			b.Skip(err)
		}
		testkit.Must(b, err)
		defer rabbit.Close()
		root := "http://" + rabbit.Nodes[0].HTTPAddr
		declareQueues(b, root)
		window := newTab(b, root, lightWide)
		window.open("/")
		window.run(chromedp.SendKeys("[name=username]", "guest"), chromedp.SendKeys("[name=password]", "guest\r"))
		window.shows("#main", "Totals")
		timePage(b, window, "overview", "/#/", "Totals")
		timePage(b, window, "queues", "/#/queues", "queue-000")
		timePage(b, window, "queue", "/#/queues/%2F/queue-500", "queue-500")
	})
}

// declareQueues uses the management API, which both servers have.
func declareQueues(b *testing.B, root string) {
	for i := range 1000 {
		r, err := http.NewRequestWithContext(b.Context(), http.MethodPut, fmt.Sprintf("%s/api/queues/%%2F/queue-%03d", root, i),
			strings.NewReader(`{"durable": true, "arguments": {"x-queue-type": "quorum"}}`))
		testkit.Must(b, err)
		r.SetBasicAuth("guest", "guest")
		r.Header.Set("Content-Type", "application/json")
		response, err := http.DefaultClient.Do(r)
		testkit.Must(b, err)
		testkit.Must(b, response.Body.Close())
		if response.StatusCode != http.StatusCreated {
			b.Fatalf("%s: %s", r.URL, response.Status)
		}
	}
	time.Sleep(15 * time.Second) // both gather their statistics in the background
}

func timePage(b *testing.B, window *tab, name, path, shows string) {
	b.Run(name, func(b *testing.B) {
		var times []time.Duration
		for range 9 {
			window.run(chromedp.Navigate("data:,"))
			began := time.Now()
			window.open(path)
			const hasText = `text => document.querySelector("main, #main")?.textContent.includes(text)`
			window.get(chromedp.PollFunction[bool](hasText,
				chromedp.WithPollingMutation(), chromedp.WithPollingArgs(shows)))
			times = append(times, time.Since(began))
		}
		slices.Sort(times)
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(float64(times[len(times)/2].Milliseconds()), "open-ms")
	})
}
