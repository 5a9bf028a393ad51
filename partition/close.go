package partition

import (
	"errors"
	"time"
)

// stopAfterFailure is called once, by lifecycle.failStop.
func (p *Partition) stopAfterFailure(err error) {
	p.leading.Store(-1)
	g := p.group.running.Load()
	term := uint64(0)
	if g != nil {
		term = g.raft.CurrentTerm()
	}
	p.logger.Error("replica stops", "term", term, "error", err)
	p.integrity.noteDamage(err)
	if g != nil {
		go g.stop()
	}
	p.mu.Lock()
	p.failInflight(0, ErrStorage)
	p.mu.Unlock()
	p.notifyChanged()
	p.wakeup.signal()
	if p.o.Host != nil {
		p.o.Host.Stopped()
	}
}

// Err returns the error that stopped the replica, or nil while it runs.
func (p *Partition) Err() error { return p.life.failed() }

// Close stops the group and closes the log cleanly, after writing a checkpoint of the applied state and the high
// watermark. The files are kept. A sleeping replica writes nothing, because its files are already complete.
func (p *Partition) Close() error { return p.engine.close(p.closeLog) }

// Discard stops a replica that is about to be deleted. It writes nothing, so the directory looks as it would after a
// crash.
func (p *Partition) Discard() {
	_ = p.engine.close(func() error {
		p.log.Abandon()
		return nil
	})
}

func (p *Partition) closeLog() error {
	if p.sleep.Point() != nil && !p.sleep.Changing() {
		p.log.Abandon()
		return nil
	}
	if p.life.failed() != nil {
		return p.log.Close()
	}
	// Retry an unsaved checkpoint now, because the next start resumes after its index.
	p.checkpoints.retrySave(time.Now().Add(reconcileEvery))
	p.life.bg.Wait()
	var errs []error
	index := p.applied.Load()
	have := p.checkpoints.has(index)
	id, emptyOK := p.integrity.dropEmptyOK()
	errs = append(errs, p.log.Sync())
	if errs[0] == nil && index > 0 {
		if !have {
			c, body, err := p.applier.capture(index)
			if err == nil {
				err = p.checkpoints.save(c.index, body)
			}
			errs = append(errs, err)
		}
		errs = append(errs, p.marks.write(true))
		if emptyOK {
			errs = append(errs, writeIdentity(p.o.FS, p.o.Dir, id))
		}
	}
	return errors.Join(append(errs, p.log.Close())...)
}
