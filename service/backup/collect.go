package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/internal/retry"
)

// This file gives the brokers their uploads, and collects the results on the controller.

// uploadNews is the decoded response to a poll.
type uploadNews struct {
	uploadProgress
	finished, begun table
}

// uploadAll lets the brokers upload their partitions. It returns an error if the store has failed.
func (a *attempt) uploadAll(ctx context.Context, tasks map[int32]table) error {
	var storeErr error
	progress := map[int32]uploadProgress{}
	total := api.BackupProgress{Step: "uploading", Partitions: len(a.entries), PartitionsDone: len(a.entries)}
	for _, t := range tasks {
		total.PartitionsDone -= len(t)
	}
	estimate := newEstimate(total)
	receive := func(broker int32, p uploadNews) {
		a.mu.Lock() // also guards the variables above
		defer a.mu.Unlock()
		a.addEntries(p)
		if p.Error != "" {
			storeErr = fmt.Errorf("broker %d: %s", broker, p.Error)
		}
		before := progress[broker]
		progress[broker] = p.uploadProgress
		a.uploaded += p.Uploaded - before.Uploaded
		total.Bytes, total.BytesDone = total.Bytes+p.Bytes-before.Bytes, total.BytesDone+p.BytesDone-before.BytesDone
		total.PartitionsDone += len(p.finished)
		a.report(estimate.of(total))
	}
	var uploads, saves sync.WaitGroup
	for broker, t := range tasks {
		uploads.Go(func() {
			if err := a.uploadOn(ctx, broker, t, receive); err != nil && ctx.Err() == nil {
				a.env.log.Warn("A broker has not finished its part of a backup", "peer", broker, "err", err)
			}
		})
	}
	done := make(chan struct{})
	saves.Go(func() { a.saveDraftsUntil(ctx, done) })
	uploads.Wait()
	close(done)
	saves.Wait()
	return cmp.Or(context.Cause(ctx), storeErr)
}

// addEntries takes over what a broker has stored. a.mu must be held.
func (a *attempt) addEntries(news uploadNews) {
	for _, t := range []table{news.begun, news.finished} {
		for key, e := range t {
			if e.Missing == "" && e.whole() {
				a.reusable[key], a.drafted[key], a.draftChanged = e, e.logOnly(), true
			}
		}
	}
	for key, e := range news.finished {
		if e.Missing == "" && !e.whole() {
			e = &entry{Missing: "its upload is incomplete"}
		}
		a.entries[key] = e
	}
}

// uploadOn starts one broker's upload, and polls until it has ended.
func (a *attempt) uploadOn(ctx context.Context, broker int32, tasks table, receive func(int32, uploadNews)) error {
	pages := []table{tasks}
	if a.takesPages[broker] {
		pages = tasks.pages(a.pageWeight)
	}
	for i, page := range pages {
		q := stepRequest{Step: stepUpload, Table: page.encode(), More: i < len(pages)-1}
		if _, err := a.ask(ctx, broker, q); err != nil {
			return err
		}
	}
	for received := 0; ; {
		result, err := a.ask(ctx, broker, stepRequest{Step: stepPoll, Received: received})
		if err != nil {
			return err
		}
		news := uploadNews{uploadProgress: result.Upload}
		if news.finished, err = decodeTable(result.Table); err == nil && result.Begun != nil {
			news.begun, err = decodeTable(result.Begun)
		}
		if err != nil {
			return err
		}
		received += len(news.finished)
		receive(broker, news)
		if news.Done {
			return nil
		}
	}
}

// ask repeats a request until the broker responds, is down, or has been silent for too long.
func (a *attempt) ask(ctx context.Context, broker int32, q stepRequest) (stepResult, error) {
	for began := time.Now(); ; {
		o := a.send(ctx, []int32{broker}, callTimeout, q)[0]
		_, refused := errors.AsType[calls.Refusal](o.Err)
		if o.Err == nil || refused || !a.env.node.Alive(broker) || time.Since(began) > silenceLimit ||
			retry.Sleep(ctx, tick) != nil {
			return o.Result, o.Err
		}
	}
}

// defaultPageWeight keeps the table in a call between brokers at about 10 MB.
const defaultPageWeight = 100_000

// weight estimates the size of the encoded entry, in units of about 100 bytes.
func (e *entry) weight() int { return 1 + len(e.Pieces) + len(e.Tiered) }

// pages splits the table into at least one part. A part ends with the entry that makes it reach maxWeight.
func (t table) pages(maxWeight int) []table {
	pages, weight := []table{{}}, 0
	for key, e := range t {
		if weight >= maxWeight {
			pages, weight = append(pages, table{}), 0
		}
		pages[len(pages)-1][key] = e
		weight += e.weight()
	}
	return pages
}
