package segment

import "time"

const (
	// appendsPerFlush is how many journaled appends should share the later sync of their segment file. A journal file
	// grows until its logs have that many appends on average, which also limits the records that a replay must write.
	appendsPerFlush = 16
	// fewLogs is the number of logs whose syncs are never worth a larger file.
	fewLogs = 32
	// journalGrowth is how many times its initial size a file may have.
	journalGrowth = 4
	// shrinkSteps divides the initial size into the most that one batch frees, because its appends wait meanwhile.
	shrinkSteps = 8
	// journalIdle is the time without appends after which the journal is removed.
	journalIdle = time.Minute
	// journalSlow is how long a file may take to fill before the journal is removed. Otherwise a record is overwritten
	// within three times this duration: the rest of its generation, and the next two.
	journalSlow = 20 * time.Minute
)

// manyLogs reports whether a switch of files would cost too many syncs per append.
func (c *journalFile) manyLogs() bool {
	return len(c.dirty) > fewLogs && c.records < appendsPerFlush*len(c.dirty)
}

// nearlyFull returns the position in c from which the other file will soon be needed. mu must be held.
func (j *Journal) nearlyFull(c *journalFile) int64 { return c.limit - j.o.Bytes/4 }

// pace adapts the flushes of both files to how far the newer file c is filled. mu must be held.
func (j *Journal) pace(c *journalFile) {
	j.wroteAt = time.Now()
	if c.pos <= j.o.Bytes || c.manyLogs() {
		c.filled = j.wroteAt.Sub(c.began)
	}
	if c.pos > j.nearlyFull(c) {
		j.hurry()
	}
}

// grow extends the current file before a batch of the given size, if a switch of files would be expensive or is not
// possible yet. It first tries when the file becomes nearly full, so that the other file's flush has time to finish
// after a refusal. Only the goroutine that writes the rounds calls it.
func (j *Journal) grow(size int64) {
	j.mu.Lock()
	c, other := &j.files[j.current], &j.files[1-j.current]
	full := c.pos+size > c.limit
	nearly := c.pos <= j.nearlyFull(c) && c.pos+size > j.nearlyFull(c)
	wanted := j.broken == nil && (((nearly || full) && c.manyLogs()) || (full && other.busy))
	f, limit := c.f, c.limit
	j.mu.Unlock()
	if !wanted || limit >= journalGrowth*j.o.Bytes || j.o.MayGrow == nil || !j.o.MayGrow() {
		return
	}
	err := f.Allocate(limit, j.o.Bytes) // the sync of the next batch makes the new size durable
	j.mu.Lock()
	defer j.mu.Unlock()
	c.grown, c.shrinking = true, false // a failed call may have allocated a part
	if err == nil {
		c.limit += j.o.Bytes
	}
}

// shrink moves the current file one step toward its initial size, if it is shrinking. The first batch of the new
// generation must be durable, because until then the end of the file belongs to a valid generation (safety rule 10).
// After an error, the file keeps its size for this generation. Only the goroutine that writes the rounds calls it.
func (j *Journal) shrink() {
	j.mu.Lock()
	c := &j.files[j.current]
	f, shrinking := c.f, c.shrinking
	j.mu.Unlock()
	if !shrinking {
		return
	}
	size, err := f.Size()
	if err == nil {
		size = max(j.o.Bytes, size-j.o.Bytes/shrinkSteps)
		err = f.Truncate(size)
	}
	if err != nil {
		j.o.Logger.Warn("cannot shrink the journal", "dir", j.o.Dir, "error", err)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	c.grown = err != nil || size > j.o.Bytes
	c.shrinking = err == nil && c.grown
}

// Trim removes the journal in the background if it has grown and its space is needed, or if too little is written to
// overwrite the copies of deleted records. The files are recreated with their initial size on demand. Call Trim
// periodically.
func (j *Journal) Trim(needSpace bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.made || j.closed || j.broken != nil {
		return
	}

	grown := j.files[0].grown || j.files[1].grown
	stale := time.Since(j.wroteAt) >= journalIdle || time.Since(j.files[j.current].began) >= journalSlow
	if stale || (grown && needSpace) {
		j.broken = ErrNoJournal
		j.retireSoon()
	}
}
