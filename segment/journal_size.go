package segment

const (
	// appendsPerFlush is how many journaled appends should share the later sync of their segment file. A journal file
	// grows until its logs have that many appends on average, which also limits the records that a replay must write.
	appendsPerFlush = 16
	// fewLogs is the number of logs whose syncs are never worth a larger file.
	fewLogs = 100
	// journalGrowth is how many times its initial size a file may have.
	journalGrowth = 4
)

// grow extends the current file if a batch of the given size does not fit, and a switch of files would be expensive or
// is not possible yet. Only the goroutine that writes the rounds calls it.
func (j *Journal) grow(size int64) {
	j.mu.Lock()
	c, other := &j.files[j.current], &j.files[1-j.current]
	manyLogs := len(c.dirty) > fewLogs && c.records < appendsPerFlush*len(c.dirty)
	wanted := j.broken == nil && c.pos+size > c.limit && (manyLogs || other.busy)
	f, limit := c.f, c.limit
	j.mu.Unlock()
	if !wanted || limit >= journalGrowth*j.o.Bytes || j.o.MayGrow == nil || !j.o.MayGrow() {
		return
	}
	err := f.Allocate(limit, j.o.Bytes) // the sync of the next batch makes the new size durable
	j.mu.Lock()
	defer j.mu.Unlock()
	c.grown = true // a failed call may have allocated a part
	if err == nil {
		c.limit += j.o.Bytes
	}
}

// shrink returns the current file to its initial size if the previous generation did not grow. The first batch of the
// new generation must be durable, because until then the end of the file belongs to a valid generation (safety rule
// 10). Only the goroutine that writes the rounds calls it.
func (j *Journal) shrink() error {
	j.mu.Lock()
	c := &j.files[j.current]
	if !c.grown || j.files[1-j.current].limit > j.o.Bytes {
		j.mu.Unlock()
		return nil
	}
	c.grown = false
	f := c.f
	j.mu.Unlock()
	return f.Truncate(j.o.Bytes)
}
