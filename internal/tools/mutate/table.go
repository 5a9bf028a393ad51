package main

import "slices"

// removals holds all patches that disable a rule, in the order of the rules.
var removals = slices.SortedStableFunc(slices.Values(slices.Concat(
	ofLiveness, ofStopping, ofDisks, ofEarlySends, ofOutcomes,
	ofLogs, ofQueues, ofShares, ofSleep, ofRocketMQ, ofMirrors, ofTiering, ofBackups, ofObjectStore, ofEpochs, ofSchemas,
	ofGateway, ofMerging, ofSendingAhead, ofWitnesses, ofLinks,
)), func(a, b removal) int { return int(a.rule - b.rule) })

// ofLogs holds the patches that disable the rules in docs/design/safety.md.
var ofLogs = []removal{
	// Replica identity.
	{
		1, "a frame for a replica that is not here is refused", "cluster/transport",
		"e, ok := m.endpoints[id]\nm.mu.RUnlock()",
		"e, ok := m.endpoints[id]\nfor _, other := range m.endpoints {\nif !ok {\ne, ok = other, true\n}\n}\nm.mu.RUnlock()",
		"cluster/transport", "TestRule1Identity",
	},
	{
		1, "a replica without a configuration gives no vote", "cluster/transport:process",
		"framePreVote:\nif !e.group.HasConfiguration() {", "framePreVote:\nif false {",
		"cluster/transport", "TestRule1VotesNeedAConfiguration",
	},
	{
		1, "votes without a folder are a lost replica", "partition",
		"case !known && voted:", "case false:",
		"partition", "TestRule1LogsAndVotesThatAreLost",
	},
	{
		1, "votes without a log are a lost replica", "partition",
		"if last == 0 && voted && (!in.identity.emptyOK || in.o.VotesLost) {", "if false {",
		"partition", "TestRule1LogsAndVotesThatAreLost",
	},
	{
		1, "a log without votes is a lost replica", "partition",
		"if last > 0 && !termOne {", "if false {",
		"partition", "TestRule1LogsAndVotesThatAreLost",
	},
	{
		1, "where the votes were lost a replica without a log is a lost one", "partition",
		"|| o.VotesLost, term > 0", ", term > 0",
		"partition", "TestRule1LogsAndVotesThatAreLost",
	},
	{
		1, "a votes file that was lost is not taken for a first one", "cluster/storage",
		", Lost: inCluster, OnFailure", ", OnFailure",
		"integration/simulation", "TestIdentityMatrix",
	},
	{
		1, "a log without votes is a lost replica, in a cluster", "partition",
		"if last > 0 && !termOne {", "if false {",
		"integration/simulation", "TestIdentityMatrix",
	},
	{
		1, "a folder belongs to one replica", "partition",
		"case known && (id.self != o.Self ||", "case known && (false ||",
		"partition", "TestRule1LogsAndVotesThatAreLost",
	},
	{
		1, "a replica that voted is never bootstrapped", "partition",
		"len(o.Bootstrap) > 0 && !voted {", "len(o.Bootstrap) > 0 {",
		"partition", "TestRule6CrashDuringWipeAndInstall",
	},
	{
		1, "a replica is opened on the disk that it was given to", "cluster/replica",
		"mr.Node == rs.self && mr.Incarnation == rs.inc {", "mr.Node == rs.self {",
		"cluster/replica", "TestRule1ReplicasOfAnotherDisk",
	},
	{
		1, "votes are deleted only after the rename of the directory is durable", "cluster/replica",
		"renamed = err == nil", "renamed = true",
		"cluster/replica", "TestRule1VotesOutlastAnUnsyncedRename",
	},
	{
		1, "metadata of an earlier run makes no replica", "cluster/replica",
		"if !l.found && !metadataIsCurrent {", "if false {",
		"cluster/replica", "TestRule1OldMetadataMakesNoReplica",
	},
	{
		1, "a new leader catches up with the metadata before it changes members", "cluster/moves",
		"!m.reports.committedAfter(won.At) {", "!m.reports.committedAfter(won.At) && false {",
		"cluster", "TestNewLeaderDoesNotUndoAMove",
	},
	{
		1, "the dead replica of a disk goes before its successor comes", "cluster/moves",
		"ok && old.Incarnation == 0) {", "ok && old.Incarnation == 0) && false {",
		"cluster/moves", "TestNextStepReplacesALostReplica",
	},
	{
		1, "a controller member whose log is gone does not start", "cluster/controller",
		"if member == id && !c.HasState() {", "if false {",
		"cluster/controller", "TestWipedDisk",
	},
	{
		2, "the term of a vote is held back until the candidate is known", "cluster/votes",
		"if string(key) == keyLastVoteTerm {", "if false {",
		"cluster/votes", "TestTornVote",
	},
	{
		2, "the controller's vote is one value", "cluster/controller",
		"s.heldTerm, s.held = v, true",
		"_ = s.save(s.term, s.hasTerm, v, s.voteCand)",
		"cluster/controller", "TestVoteIsWrittenWhole",
	},
	{
		2, "a vote of a torn transaction is not believed", "cluster/votes",
		"if !s.sum.matches(b) {", "if false {",
		"cluster/votes", "TestFlippedBits|TestTornTransaction",
	},
	{
		2, "stale terms whose hashes cancel are not believed", "cluster/votes",
		"return !isCurrent || bytes.Equal(stored, want)", "return !isCurrent || true",
		"cluster/votes", "TestTermsWhoseHashesCancelAreDamage",
	},
	{
		2, "the newest meta page of the votes is not passed over", "cluster/votes",
		"second, err := checkMeta(b[min(first.size, uint64(n)):n], 1)\nif err != nil {\nreturn err\n}",
		"second, err := checkMeta(b[min(first.size, uint64(n)):n], 1)\nif err != nil {\nreturn nil\n}",
		"cluster/votes", "TestFlippedBits",
	},
	{
		2, "a term does not go back", "cluster/votes",
		"if val < r.highTerm {", "if false {",
		"cluster/votes", "TestTermDoesNotGoBack",
	},
	{
		2, "a new term waits for the heartbeat handler", "cluster/transport",
		"t.e.beating.Lock()\nt.e.saved.Store(v)\nt.e.beating.Unlock()", "",
		"cluster/transport", "TestVoteDuringAHeartbeat",
	},
	{
		3, "founders name the same list", "cluster/membership",
		"if !slices.Equal(v.Members, list) {", "if false {",
		"cluster/membership", "TestFoundersAgreeOnTheSameList",
	},
	{
		3, "every founder has answered", "cluster/membership",
		"if v, ok = views[m.Node]; !ok {\nreturn \"\", false", "if v, ok = views[m.Node]; !ok {\ncontinue",
		"cluster/membership", "TestFoundersAgreeOnTheSameList",
	},
	{
		3, "nobody founds who sees a cluster", "cluster/membership",
		"if m.ClusterID != \"\" {\nreturn nil, false", "if false {\nreturn nil, false",
		"cluster/membership", "TestFoundersAgreeOnTheSameList",
	},
	{
		3, "one that joins is no founder", "cluster/membership",
		"if m.Expect == f.expect {", "if true {",
		"cluster/membership", "TestFoundersAgreeOnTheSameList",
	},
	{
		3, "the handshake compares clusters", "cluster/transport",
		"if ours != \"\" && theirs != \"\" && ours != theirs {", "if false {",
		"cluster/transport", "TestHandshakeRefusals",
	},
	{
		3, "a disk follows the metadata of its own cluster alone", "cluster/membership",
		"switch id := rg.metadata.ClusterID(); id {\ncase img.ClusterID:",
		"switch id := rg.metadata.ClusterID(); id {\ncase id:",
		"cluster/membership", "TestRule3MetadataOfAnotherCluster",
	},
	{
		3, "the cluster's ID is set once", "cluster/meta",
		"case e.img.ClusterID != \"\" && e.img.ClusterID != c.ClusterID:", "case false:",
		"cluster/meta", "TestClusterIDIsSetOnce",
	},

	// Validation of Raft requests.
	{
		4, "the commit index ends with the request", "cluster/transport",
		"q.LeaderCommitIndex = min(q.LeaderCommitIndex, lastEntry(q))", "",
		"cluster/transport", "TestRule4CommitIndexIsClamped|TestInboxConformance",
	},
	{
		4, "a deposed controller sends no commit index of a later term", "cluster/controller",
		"e != nil && e.term == term", "e != nil",
		"cluster/controller", "TestRule4PipelineSendsOnlyCommitsOfItsOwnTerm",
	},
	{
		5, "what lies below the log start is cut off", "cluster/transport",
		"if q.PrevLogEntry >= floor {\nreturn\n}", "if true {\nreturn\n}",
		"cluster/transport", "TestRule5BelowTheLogStart|TestInboxConformance",
	},
	{
		5, "a request all below the log start is handed on bare", "cluster/transport",
		"q.Entries, q.PrevLogEntry, q.PrevLogTerm, q.LeaderCommitIndex = nil, 0, 0, 0", "",
		"cluster/transport", "TestRule5BelowTheLogStart",
	},
	{
		6, "a log that has the snapshot's entry is left alone", "cluster/transport",
		"case known && have == term:", "case known && have == term && false:",
		"cluster/transport", "TestRule6Snapshot",
	},
	{
		6, "a log that has passed the snapshot is left alone", "cluster/transport",
		"case index <= g.Committed() || (first > 0 && index <= first-1):", "case first > last:",
		"cluster/transport", "TestRule6Snapshot",
	},
	{
		6, "a log that differs is wiped, not replaced", "cluster/transport",
		"case known:\nreturn snapshotWipe", "case known:\nreturn snapshotInstall",
		"cluster/transport", "TestRule6Snapshot",
	},
	{
		6, "nothing is wiped for a deposed leader", "cluster/transport",
		"if err != nil || !resp.Success {\nr := raft.RPCResponse{Error: err}", "if err != nil {\nr := raft.RPCResponse{Error: err}",
		"cluster/transport", "TestRule6Snapshot",
	},
	{
		6, "committed entries are never wiped", "partition",
		"have != term && index > gr.Committed() && index", "have != term && index",
		"partition", "TestRule6CommittedEntriesStay",
	},
	{
		6, "a wiped replica does not vote before it holds again what it acknowledged", "partition",
		"return in.life.failed() == nil && in.log.LastIndex() >= floor", "return in.life.failed() == nil && floor <= 1<<63",
		"partition", "TestRule6NoVoteBelowTheFloor",
	},
	{
		6, "the decision to wipe is durable first", "partition",
		"if err := vfs.WriteFile(in.o.FS, in.o.Dir, filepath.Join(in.o.Dir, wipeName), b); err != nil {", "if err := error(nil); err != nil {",
		"partition", "TestRule6CrashDuringWipeAndInstall",
	},
	{
		6, "an install is finished at the next start", "partition:openLog",
		"return in.checkpoints.finishInstall()", "return nil",
		"partition", "TestRule6CrashDuringWipeAndInstall",
	},
	{
		6, "a wiped controller member does not vote before it has caught up", "cluster/controller",
		"if c.failed() != nil || r == nil || r.AppliedIndex() < floor {", "if r == nil {",
		"cluster/controller", "TestWipe",
	},
	{
		7, "a term that cannot be saved stops the group, not the process", "partition",
		"if string(key) == keyCurrentTerm {\nreturn nil\n}\nreturn err", "return err",
		"partition", "TestRule7VotesFailureDoesNotPanic",
	},
	{
		7, "a store that fails after a truncation restarts the group", "partition",
		"case s.truncated:", "case false:",
		"partition", "TestRule7StoreFailureAfterTruncation",
	},
	{
		7, "a damaged log stops its group", "partition",
		"segment.ErrCorrupt) {\ns.life.failStop(err)", "segment.ErrCorrupt) {",
		"partition", "TestRule7StoreFailureStopsTheGroup",
	},
	{
		7, "a term that was set back restarts the group", "partition",
		"v.group.requestRestart(restartRequest{why: \"the term was about to be set back\"})", "",
		"partition", "TestRule7TermDoesNotGoBack",
	},
	{
		7, "a configuration that cannot be read does not reach Raft", "cluster/transport",
		"if l.Type == raft.LogConfiguration {", "if false {",
		"cluster/transport", "TestBadEntriesAreRefused",
	},
	{
		7, "a full disk leaves the log as it was before the call", "segment",
		"if !isFull(err) {", "if !isFull(err) || true {",
		"segment", "TestDiskFull",
	},
	{
		7, "the controller's member stops when a store fails after a truncation", "cluster/controller",
		"if s.truncated {", "if false {",
		"cluster/controller", "TestRule7StoreFailuresStopTheMember",
	},

	// The log on disk.
	{
		8, "an append is synced before it counts", "segment",
		"if cfg.Fsync {\nif err := a.o.Sync.syncAppend(", "if false {\nif err := a.o.Sync.syncAppend(",
		"segment", "TestCrashAtEverySync",
	},
	{
		8, "what a start found is synced before it counts", "segment",
		"if err := rc.o.Sync.Sync(Append{File: t.f, Len: int(s.size)}); err != nil {",
		"if err := error(nil); err != nil {",
		"segment", "TestKillThenPowerLoss|TestRule8KillAtEveryOperation",
	},
	{
		8, "the names that a start found are synced", "segment:syncNames",
		"if err := rc.o.FS.SyncDir(rc.o.Dir); err != nil {", "if err := error(nil); err != nil {",
		"segment", "TestRule8KillAtEveryOperation",
	},
	{
		8, "the name of a new segment is synced", "segment",
		"if err := a.o.FS.SyncDir(a.o.Dir); err != nil {\nf.Close()", "if err := error(nil); err != nil {\nf.Close()",
		"segment", "TestCrashAtEverySync",
	},
	{
		8, "after a failed sync nothing is appended", "segment:write",
		"return a.fail(\"sync\", err)", "_ = err",
		"segment", "TestFailedSync|TestEveryErrorOnce",
	},
	{
		8, "all who wait for a failed sync hear of it", "segment",
		"if fs.err != nil {\ns.mu.Unlock()\nreturn fs.err\n}", "",
		"segment", "TestRule8WaitersOfAFailedSync",
	},
	{
		8, "pages of a failed sync are written again", "segment",
		"if rc.distrusted {\nif err := t.rewrite(", "if false {\nif err := t.rewrite(",
		"segment", "TestRule8FailedSyncThenKill",
	},
	{
		8, "after a failed write no vote is stored", "cluster/votes",
		"s.err = err\ns.mu.Unlock()\ns.o.Logger.Error(", "s.mu.Unlock()\ns.o.Logger.Error(",
		"cluster/votes", "TestFailedWrite",
	},
	{
		8, "a sync of the whole file system does not stand for a file's own", "cluster/storage",
		"_ = f.o.s.syncAll()", "if f.o.s.syncAll() == nil {\nreturn nil\n}",
		"cluster/storage", "TestRule8GatheredSyncTellsOfEachFile",
	},
	{
		8, "the files of a new replica are synced before its folder has a name", "internal/vfs/staging",
		"if err := f.File.Sync(); err != nil {\nreturn err\n}", "_ = f",
		"internal/vfs/staging", "TestCrashAtEverySync|TestFailedSync",
	},
	{
		9, "a truncation cuts the file", "segment",
		"if err := a.f.Truncate(pos); err != nil {\nreturn a.fail(\"truncate\", err)\n}", "",
		"segment", "TestCrashAtEverySync",
	},
	{
		9, "a truncation is synced before it returns", "segment",
		"if err := a.o.Sync.Sync(Append{File: a.f, Pos: pos}); err != nil {", "if err := error(nil); err != nil {",
		"segment", "TestCrashAtEverySync",
	},
	{
		9, "the index is cut durably before the log", "segment:resume",
		"if err := f.Sync(); err != nil {\nreturn err\n}", "",
		"segment", "TestCrashAtEverySync",
	},
	{
		9, "segments behind a truncation are removed durably", "segment:remove",
		"return l.o.FS.SyncDir(l.o.Dir)\n}", "return nil\n}",
		"segment", "TestRule9SegmentsBehind",
	},
	{
		10, "what the journal holds is written before a log is opened", "segment",
		"if err := j.replay(); err", "if err := error(nil); err",
		"segment", "TestRule10CrashAtEverySync",
	},
	{
		10, "a truncation has the journal forget", "segment",
		"if journaled {", "if false {",
		"segment", "TestRule10CrashAtEverySync",
	},
	{
		10, "before the journal forgets, the log's own file is synced", "segment",
		"if journaled || (c.s", "if (c.s",
		"segment", "TestRule10CrashAtEverySync",
	},
	{
		10, "a reset has the journal forget", "segment",
		"if err := l.forgetJournaled(); err != nil {\nreturn l.fail(\"reset\", err)\n}", "",
		"segment", "TestRule10CrashAtEverySync",
	},
	{
		10, "the journal is written over only when the logs' own files are synced", "segment",
		"if o.busy || len(o.dirty) > 0 {", "if false {",
		"segment", "TestRule10WaitsForFlush",
	},
	{
		10, "a journal file shrinks only after its new generation is durable", "segment",
		"if begin != nil {", "if begin != nil {\nj.shrink()",
		"segment", "TestRule10ShrinksAfterTheSwitch",
	},
	{
		10, "only a cleanly closed log is reopened without a replay", "segment",
		"return l != nil && !l.broken.Load()", "return l == nil || !l.broken.Load()",
		"segment", "TestRule10ReplaysUnlessClosedCleanly",
	},
	{
		10, "a journaled segment is synced before its file is closed", "segment",
		"if err := l.syncJournaled(); err", "if err := error(nil); err",
		"segment", "TestRule10SleepingLogSurvivesAForgottenWriteError",
	},
	{
		10, "a flush syncs the log's own file", "segment",
		"if err := l.file.syncPinned(s, f, end, end); err != nil {\nl.broken",
		"if err := error(nil); err != nil && f != nil && end > 0 {\nl.broken",
		"segment", "TestRule10WrittenOver",
	},
	{
		10, "only the last segment is replayed: the others were synced, and may be compacted", "segment",
		"return segmentName(r.base)+logSuffix != last })", "return false })",
		"segment", "TestRule10CrashAtEverySync",
	},
	{
		10, "a log that failed gets from the journal what its files may lack", "segment",
		"return rc.o.Sync.journal.restore(rc.name)", "return nil",
		"segment", "TestRule10FlushFails",
	},
	{
		10, "the first batch of a generation is synced by itself", "segment",
		"if _, err = f.WriteAt(begin, 0); err == nil {\nerr = f.Sync()\n}", "_, err = f.WriteAt(begin, 0)",
		"segment", "TestRule10CrashAtEverySync",
	},
	{
		10, "a batch that is missing between others is damage", "segment",
		"if s.gen == 0 || b.gen == newest+1 || b.gen == s.gen && b.number", "if s.gen == 0 && b.gen > newest && b.number",
		"segment", "TestJournalFlips",
	},
	{
		10, "of the journal's files the older one goes first", "segment",
		"[]int{1 - newest, newest}", "[]int{newest, 1 - newest}",
		"segment", "TestRule10OneFileRemoved",
	},
	{
		10, "a file speaks of its logs until it is written over on the disk", "segment",
		"j.gen, 0, o.named, make(", "j.gen, 0, nil, make(",
		"segment", "TestRule10ForgetWhileTurning",
	},
	{
		10, "a file that was not surely written over is removed first", "segment",
		"newest = 1 - newest", "",
		"segment", "TestRule10RemovedAfterFailedTurn",
	},
	{
		10, "a file with a first batch only may be the older one", "segment",
		"s.batches > 1 {", "s.batches > 0 {",
		"segment", "TestRule10RemovedAfterFailedTurn",
	},
	{
		10, "the journal goes on without a log that cannot be synced", "segment",
		"err := j.keepUnsynced(logs)", "err := error(nil)\nif len(logs) > 0 {\nerr = ErrNoJournal\n}",
		"segment", "TestRule10JournalOneBadLog",
	},
	{
		10, "a log is known to stand in the file that has its record", "segment",
		"c.named[a.name] = true", "_ = a",
		"segment", "TestRule10NamedWhereWritten",
	},
	{
		10, "a part of an append, which may be taken back, is not journaled", "segment",
		"cheaper := whole && s.pressure", "cheaper := s.pressure",
		"segment", "TestRule9AppendUndone",
	},
	{
		10, "an append counts when the journal is synced", "segment",
		"_, err = f.WriteAt(j.buf, at)\n}\nif err == nil {\nerr = j.sync(f)\n}", "_, err = f.WriteAt(j.buf, at)\n}",
		"segment", "TestRule10CrashAtEverySync",
	},
	{
		11, "a batch's base offset is the next one", "segment",
		"if e.BaseOffset != prev.NextOffset {", "if false {",
		"segment", "TestFlippedBits|TestRule11Follows",
	},
	{
		11, "a batch's epoch is the term in force", "segment",
		"e.Term < term || e.Type == Batch && e.Term != term && term != 0 {", "e.Term < term {",
		"segment", "TestFlippedBits|TestRule11Follows",
	},
	{
		11, "reserved frames have a CRC", "segment",
		"return reservedCRC(frame) == binary.BigEndian.Uint32(frame[17:])", "return true",
		"segment", "TestFlippedBits",
	},
	{
		11, "a leader's batch has the offset and the epoch that are due", "segment",
		"if e.Stamped && (", "if false && (",
		"segment", "TestStamped",
	},
	{
		11, "entries of a request follow one another", "cluster/transport",
		"if l.Index != p.prevIndex+1+uint64(i) {", "if false {",
		"cluster/transport", "TestBadEntriesAreRefused",
	},
	{
		11, "terms in a request do not fall", "cluster/transport",
		"if l.Term < term || l.Term > p.term {", "if false {",
		"cluster/transport", "TestBadEntriesAreRefused",
	},
	{
		12, "a log that ends below what was durable is damaged", "partition",
		"if lost != \"\" && (kept.durable || !in.identity", "if lost != \"\" && false && (kept.durable || !in.identity",
		"partition", "TestRule12LossIsNotClampedAway",
	},
	{
		12, "what was promised without fsync proves no damage", "partition",
		"durable: w.log.Durable(index),", "durable: w.log.Durable(index) || true,",
		"partition", "TestRule12SwitchToFsyncIsNoDamage",
	},
	{
		12, "a bad frame below what was durable is damage, and nothing is cut", "segment",
		"if rc.o.DurableIndex >= max(c.index, 1) {", "if false {",
		"segment", "TestRule12ShorterThanDurable",
	},
	{
		12, "a hole ends a log only if it reads as zeros", "segment",
		"t.hole = 0", "",
		"segment", "TestRule12FalseHoleDoesNotEndTheLog",
	},
	{
		12, "a log shorter than what was durable is damage", "segment",
		"if last := rc.view.LastIndex(); rc.o.DurableIndex > last {",
		"if last := rc.view.LastIndex(); last > rc.o.DurableIndex+1<<62 {",
		"segment", "TestRule12ShorterThanDurable",
	},
	{
		12, "a bad frame with a sound one behind it is damage", "segment:checkTorn",
		"if at >= 0 {", "if false {",
		"segment", "TestFlippedBits",
	},
	{
		12, "what stands before an append that the journal has was durable", "segment",
		"case rc.name != \"\" && rc.o.Sync.journal.wasDurable", "case false && rc.o.Sync.journal.wasDurable",
		"segment", "TestRule12JournalProvesWhatCounted",
	},
	{
		12, "Raft starts from what was committed, not from the log's end", "partition:List",
		"index := p.applied.Load()", "index := p.log.LastIndex()",
		"partition", "TestRule12StartFromTheKeptHighWatermark",
	},
	{
		13, "a replica that lost power without sync rests", "partition",
		"if voted && !rec.Clean && (was.suspect || rec.Unsynced && !rec.SameBoot) {", "if voted && !rec.Clean && was.suspect {",
		"partition", "TestRule13UncleanReplicaRests",
	},
	{
		13, "a replica rests when its broker's journal is damaged", "partition",
		"if voted && !rec.Clean && (was.suspect || rec.Unsynced && !rec.SameBoot) {", "if voted && !rec.Clean && rec.Unsynced && !rec.SameBoot {",
		"partition", "TestRule13DoubtedReplicaRests",
	},
	{
		13, "a log that was not heard is waited for", "cluster/repair",
		"case len(j.missing) > 0 || j.best.ID == 0:", "case j.best.ID == 0:",
		"cluster/repair", "TestRule13Judge",
	},
	{
		13, "the highest (last term, last index) is chosen", "cluster/repair",
		"(j.best.ID == 0 || b.End().Before(s.End()) ||", "(j.best.ID == 0 || b.LastIndex < s.LastIndex ||",
		"cluster/repair", "TestRule13Judge",
	},
	{
		13, "its term is above all that were seen", "cluster/repair",
		"j.term = max(j.term, s.Term+1)", "j.term = s.Term + 1",
		"cluster/repair", "TestRule13Judge",
	},
	{
		13, "where clean voters can elect nothing is chosen", "cluster/repair",
		"if votes && s.Clean() && cleanMajority(s.Voters, heard) {", "if votes && false {",
		"cluster/repair", "TestRule13Judge",
	},
	{
		13, "a learner does not say who votes", "cluster/repair",
		"if votes && s.Clean()", "if (votes || true) && s.Clean()",
		"cluster/repair", "TestRule13Judge",
	},
	{
		13, "a replica on a disk that was replaced is waited for", "cluster/repair",
		"return img.Brokers[r.Node] == nil || r.Incarnation == 0", "return img.Brokers[r.Node] == nil || r.Incarnation != img.Brokers[r.Node].Incarnation",
		"cluster/repair", "TestRule13FormerDiskIsPresent",
	},
	{
		13, "of two choices of a log one stands", "cluster/meta",
		"if err := p.checkEpoch(t, max(c.Epoch, 0)); err != nil {", "if err := error(nil); err != nil {",
		"cluster/meta", "TestRule13Recovery",
	},
	{
		13, "the chosen replica alone ends the recovery", "cluster/meta",
		"p.Recovery.Replica != c.ID || p.Recovery.Term != c.Term {", "false {",
		"cluster/meta", "TestRule13Recovery",
	},
	{
		13, "the others come back as new replicas", "cluster/meta",
		"next = e.replaceLost(next, r)", "_ = r",
		"cluster/meta", "TestRule13Recovery",
	},
	{
		13, "a leader takes nothing while another log is chosen", "partition",
		"if p.o.Overruled.Load() {", "if false {",
		"partition", "TestRule13OverruledLeaderTakesNothing",
	},
	{
		13, "who leads has the choice of another log dropped", "cluster/moves",
		"if r, leaving, ok := img.OtherChosen(p, self.ID); ok {", "if r, leaving, ok := img.OtherChosen(p, self.ID); ok && false {",
		"cluster/moves", "TestRule13NextStepDropsTheChoice",
	},
	{
		14, "a full disk is left with hysteresis", "cluster/storage",
		"case int64(free) >= mark+mark/4:", "case int64(free) >= mark:",
		"cluster/storage", "TestRule14DiskGuard",
	},
	{
		14, "produce is refused below the mark", "cluster/storage",
		"case int64(free) < mark:\nd.full.Store(true)", "case int64(free) < mark:\nd.full.Store(false)",
		"cluster/storage", "TestRule14DiskGuard",
	},
	{
		14, "produce is refused before Raft", "partition",
		"if err := p.o.DiskFull(); err != nil {", "if err := error(nil); err != nil {",
		"partition", "TestRule14FullDiskRefusesProduce",
	},
	{
		14, "produce is refused unless a majority has room", "cluster/peers",
		"room > len(voters)/2", "room > 0",
		"cluster", "TestRule14FullFollowers",
	},
	{
		14, "what room a follower has left is for commands", "partition",
		"s.o.DiskReserved.Load() &&", "false &&",
		"partition", "TestRule14FollowerKeepsRoom",
	},
	{
		14, "full followers store the records in flight", "partition",
		"index > rs.leaderCommit.Load()", "false",
		"partition", "TestRule14FullFollowersStoreRecordsInFlight",
	},
	{
		14, "votes have a reserve", "cluster/votes",
		"if s.o.ReserveBytes > 0 {", "if false {",
		"cluster/votes", "TestRule14ReserveIsTaken",
	},

	// Producers.
	{
		15, "the log takes tickets of its own term alone", "partition",
		"if t.term != logTerm || t.epoch < g.epoch ||", "if t.epoch < g.epoch ||",
		"partition", "TestRule15GateLetsInABeginning",
	},
	{
		15, "the log takes exactly the next ticket", "partition",
		"if t.n != g.next {\ng.void = true\nreturn false\n}", "if t.n != g.next {\ng.next = t.n\n}",
		"partition", "TestRule15GateLetsInABeginning|TestRule15OutOfTurnIsVoid",
	},
	{
		15, "after a failed store the rest of the epoch is void", "partition",
		"(t.epoch == g.epoch && g.void) {", "false {",
		"partition", "TestRule15FailedStoreVoidsTheEpoch",
	},
	{
		15, "what is refused is stored as void", "partition",
		"if own && !s.gate.admit(t, l.Term) {\nk = kindVoid\n}", "if own {\ns.gate.admit(t, l.Term)\n}",
		"partition", "TestRule15OutOfTurnIsVoid",
	},
	{
		15, "an entry without a ticket is void", "partition",
		"return 0, ticket{}, false\n}", "return kindBatch, ticket{}, false\n}",
		"partition", "TestRule15EntriesWithoutTicketAreVoid",
	},
	{
		15, "a dropped append is found by a fence", "partition",
		"p.sendFence()\nsoon(fenceEvery)", "soon(fenceEvery)\np.mu.Lock()\np.leadership.skipBarrier()\np.mu.Unlock()",
		"partition", "TestRule15FenceFindsDroppedAppends",
	},
	{
		15, "leadership is handed over with nothing in flight", "partition",
		"if n == 0 {\nbreak\n}", "if n >= 0 {\nbreak\n}",
		"partition", "TestRule15TransferWaitsForAppends",
	},
	{
		15, "appends wait while leadership is handed over", "partition",
		"if p.leadership.isPaused() || !p.fits(o) {", "if !p.fits(o) {",
		"partition", "TestTransferDrains",
	},
	{
		15, "a duplicate of a batch in flight waits for that batch", "partition",
		"if o.producerEpoch == epoch && o.seq.first == first && o.seq.last == last {", "if false {",
		"partition", "TestDuplicateInFlight",
	},
	{
		15, "a producer that is not known begins where its client sends again from", "partition",
		"case s.end < 0 && !newEpoch && o.resent:", "case s.end < 0 && !newEpoch:",
		"partition", "TestRule15UnknownProducerBeginsInOrder",
	},
	{
		15, "batches that are refused before they reach the partition count as sent", "server/kafka",
		"c.Sender.Arrived(t.ID, p.partition, p.data)", "",
		"server/kafka", "TestProduceOfAnUnknownProducer",
	},
	{
		15, "a batch that was verified before its transaction's marker stays out", "partition",
		"!t.voids(g, st)", "!t.voids(g, nil)",
		"partition", "TestTxnRules|TestTxnInFlight",
	},
	{
		15, "what was verified under another leadership stays out", "partition",
		"(o.guard.term != 0 && !p.continues(o.guard.term, term)) {", "false {",
		"partition", "TestTxnGuardIsForOneTerm",
	},
	{
		15, "a producer with an open transaction is not forgotten", "partition",
		"s == nil || s.txnFirst >= decided", "s == nil",
		"partition", "FuzzApplyCommand",
	},

	// Leaders and reads.
	{
		16, "a leader announces itself after its barrier", "partition",
		"serve := p.leadership.isReady()", "serve := p.leadership.leads()",
		"partition", "TestRule16NotServingBeforeTheBarrier",
	},
	{
		16, "OFFSET_OUT_OF_RANGE follows a VerifyLeader", "partition",
		"err := p.VerifyLeader(ctx)\ncancel()", "err := ctx.Err()\ncancel()",
		"partition", "TestRule16StaleLeaderIsSilent",
	},
	{
		16, "a final word to a producer follows a VerifyLeader", "partition",
		"if stale := p.VerifyLeader(ctx); stale != nil {", "if stale := ctx.Err(); stale != nil {",
		"partition", "TestRule16StaleLeaderJudgesNoProducer",
	},
	{
		16, "that a marker has nothing to do follows a VerifyLeader", "partition",
		"if stale := p.VerifyLeader(ctx); stale != nil {", "if stale := ctx.Err(); stale != nil {",
		"partition", "TestRule16StaleLeaderSaysOfNoMarkerThatItIsDone",
	},
	{
		16, "the end of the log by time follows a VerifyLeader", "partition:localOffsetForTime",
		"return -1, -1, -1, s.replica.VerifyLeader(ctx)\n}", "return -1, -1, -1, nil\n}",
		"partition", "TestRule16StaleLeaderIsSilent",
	},
	{
		16, "a round of VerifyLeader begins after the call", "partition",
		"v.next = r", "r = v.running",
		"partition", "TestRule16RoundsBeginAfterTheCall",
	},
	{
		16, "voters confirm the leader, not learners", "partition",
		"v.o.Self.ServerID(), term, since) {", "v.o.Self.ServerID(), term, since) || true {",
		"partition", "TestRule16VotersConfirm",
	},
	{
		16, "the client's leader epoch is checked", "partition",
		"case asked < 0 || asked == epoch:", "case true:",
		"partition", "TestReadAndEpochs",
	},
	{
		16, "a fetch reads all partitions after the metadata or the ACLs change", "server/kafka",
		"for _, p := range w.parts {\nchanged(p)\n}", "",
		"server/kafka", "TestFetchEqualsFullScan",
	},
	{
		16, "a fetch does not skip a partition whose write may stall", "partition",
		"!p.store.storing.Longer(half) &&", "",
		"partition", "TestWatcherMissesNoChange",
	},
	{
		16, "OffsetFetch follows a VerifyLeader", "service/coordinator/group",
		"verified[s] = s.lead.Verify(ctx)", "verified[s] = ctx.Err()",
		"service/coordinator/group", "TestRule16StaleCoordinatorIsSilent",
	},
	{
		16, "ListGroups follows a VerifyLeader", "service/coordinator/group:ListGroups",
		"if err := s.lead.Verify(ctx); err != nil {", "if err := ctx.Err(); err != nil {",
		"service/coordinator/group", "TestRule16StaleCoordinatorIsSilent",
	},
	{
		16, "DescribeGroups follows a VerifyLeader", "service/coordinator/group:DescribeGroups",
		"err = s.lead.Verify(ctx)", "err = ctx.Err()",
		"service/coordinator/group", "TestRule16StaleCoordinatorIsSilent",
	},
	{
		16, "describing a newer group follows a VerifyLeader", "service/coordinator/group:verifiedShard",
		"err = s.lead.Verify(ctx)", "err = ctx.Err()",
		"service/coordinator/group", "TestRule16StaleConsumerCoordinatorIsSilent",
	},
	{
		16, "what members are told for good follows a VerifyLeader", "service/coordinator/group",
		"return s.lead.Verify(s.lead.Context())", "return s.lead.Context().Err()",
		"service/coordinator/group", "TestConsumerStaleLeader|TestRule16StaleConsumerCoordinatorIsSilent",
	},
	{
		16, "SyncGroup in a group of KIP-848 follows a VerifyLeader", "service/coordinator/group",
		"d.final = true\nreturn nil", "return nil",
		"service/coordinator/group", "TestRule16StaleConsumerCoordinatorIsSilent",
	},
	{
		16, "decisions about transactions that log nothing follow a VerifyLeader", "service/coordinator/txn",
		"if err := l.Verify(ctx); err != nil {\nreturn decision{}, err", "if err := ctx.Err(); err != nil {\nreturn decision{}, err",
		"service/coordinator/txn", "TestRule16StaleCoordinatorIsSilent",
	},
	{
		16, "the verification of a transaction follows a VerifyLeader", "service/coordinator/txn",
		"err = l.Verify(ctx)\n}\nif err != nil {\nreturn fail(", "err = ctx.Err()\n}\nif err != nil {\nreturn fail(",
		"service/coordinator/txn", "TestRule16StaleCoordinatorIsSilent",
	},
	{
		16, "DescribeTransactions follows a VerifyLeader", "service/coordinator/txn",
		"err = l.Verify(ctx)\n}\nif err != nil {\nreturn nil,", "err = ctx.Err()\n}\nif err != nil {\nreturn nil,",
		"service/coordinator/txn", "TestRule16StaleCoordinatorIsSilent",
	},
	{
		16, "ListTransactions follows a VerifyLeader", "service/coordinator/txn",
		"if err := l.Verify(ctx); err != nil {\nreturn nil, coordinator", "if err := ctx.Err(); err != nil {\nreturn nil, coordinator",
		"service/coordinator/txn", "TestRule16StaleCoordinatorIsSilent",
	},
	{
		16, "markers carry the epoch of their coordinator", "service/coordinator/txn",
		"m.e.lead.Epoch()", "0",
		"service/coordinator/txn", "TestRule16MarkersCarryTheCoordinatorsEpoch",
	},
	{
		16, "a marker of a coordinator of the past is refused", "partition",
		"case m.CoordinatorEpoch < s.coordinator:", "case false:",
		"partition", "TestTxnRules",
	},
	{
		16, "the coordinator's epoch is known of what is applied", "partition",
		"st.coordinator = end.CoordinatorEpoch", "",
		"partition", "TestTxnRules",
	},
	{
		17, "TimeoutNow needs a majority that lost the leader", "cluster/failover",
		"if lost < len(voters)/2+1 {", "if lost < 1 {",
		"cluster/failover", "TestDecide|TestAtMostOneStands",
	},
	{
		17, "the best log wins", "cluster/failover",
		"if b := answers[best]; better(a, b) || !better(b, a) && before(v, best, voters) {", "if before(v, best, voters) {",
		"cluster/failover", "TestDecide|TestAtMostOneStands",
	},
	{
		17, "ties are broken in one order", "cluster/failover",
		"better(a, b) || !better(b, a) && before(v, best, voters) {", "better(a, b) {",
		"cluster/failover", "TestDecide|TestAtMostOneStands",
	},
	{
		17, "a leader of the term is respected", "cluster/failover",
		"if a.state == stateLeader && a.term >= me.term {", "if false {",
		"cluster/failover", "TestDecide",
	},
	{
		17, "a candidate is given its time", "cluster/failover",
		"if grace && (candidate ||", "if false && (candidate ||",
		"cluster/failover", "TestDecide",
	},
	{
		17, "a learner does not stand", "cluster/failover",
		"if !me.voter {", "if false {",
		"cluster/failover", "TestDecide",
	},
	{
		17, "a promise to wait is kept", "cluster/failover",
		"if v == verdictCampaign && f.promisedLocked(o.r.Self, now) {", "if false {",
		"cluster/failover", "TestPromiseToWaitIsKept",
	},
	{
		17, "a replica without a configuration does not stand", "cluster/transport",
		"if !e.group.HasConfiguration() {\nreturn fmt.Errorf(\"%w: %s\", ErrNoConfiguration, e.addr)", "if false {\nreturn fmt.Errorf(\"%w: %s\", ErrNoConfiguration, e.addr)",
		"cluster/transport", "TestRule17EmptyReplicaDoesNotStand",
	},
	{
		17, "Raft keeps its pre-vote", "partition",
		"if pre, ok := t.(raft.WithPreVote); ok {", "if pre, ok := t.(raft.WithPreVote); ok && false {",
		"partition", "TestRule17PreVoteIsKept",
	},
	{
		18, "the lease is at most half the heartbeat timeout", "cluster/timing",
		"def(&t.Lease, 5*time.Second)", "def(&t.Lease, 6*time.Second)",
		"cluster/timing", "TestRule18TimingsFit",
	},
	{
		18, "a second broker waits longer than a round takes", "cluster/timing",
		"def(&t.DeferFor, 150*time.Millisecond)", "def(&t.DeferFor, 20*time.Millisecond)",
		"cluster/timing", "TestRule18TimingsFit",
	},

	// Retention, compaction, checkpoints.
	{
		19, "segments go after the checkpoint below their successor", "partition",
		"f > 0 && rt.checkpoints.has(f-1) {", "f > 0 {",
		"partition", "TestRule19LogStartWaitsForTheCheckpoint",
	},
	{
		19, "a follower lets nothing go that it has not applied", "partition",
		"offset = min(offset, p.state.next)", "",
		"partition", "TestRule19FollowedStartIsOfWhatIsThere",
	},
	{
		19, "Raft's compaction does not move the log start", "partition",
		"if lo > hi || lo > last || hi < last {", "if lo > hi || lo > last {",
		"partition", "TestRule19CompactionIsRetentionsBusiness",
	},
	{
		19, "the log start does not go back", "partition",
		"if offset > a.logStart.Load() {", "if true {",
		"partition", "TestRule19LogStartDoesNotGoBack",
	},
	{
		19, "the log start moves by a replicated command", "partition",
		"if _, err = rt.replica.propose(ctx, encodeLogStart(to)); errors",
		"rt.replica.(*Partition).logStart.Store(to)\nif err = ctx.Err(); errors",
		"partition", "TestRetention",
	},
	{
		19, "a step of retention is bounded", "partition",
		"if more = steps == retainStep; more {", "if more = steps == retainStep; false {",
		"partition", "TestRule19RetentionStepIsBounded",
	},
	{
		19, "nothing goes for its age by a clock that is far from the others'", "partition",
		"c.RetentionTime >= 0 && rt.o.ClockTrusted(now) == nil", "c.RetentionTime >= 0",
		"integration/simulation", "TestRule19JumpedClockDeletesNothing",
	},
	{
		19, "committed offsets do not go by a clock that is far from the others'", "service/coordinator/group",
		"_, err := (*n).Clock()\nreturn err", "return nil",
		"service/coordinator/group", "TestRule19JumpedClockKeepsOffsets",
	},
	{
		19, "a clock is trusted by a majority", "cluster/clock",
		"2*agree <= n {", "agree < 1 {",
		"cluster/clock", "TestRule19ClockOfAMajority",
	},
	{
		20, "tombstones wait for every replica", "partition",
		"if !ok {\nreturn nil\n}\nall = min(all, at)", "if !ok {\ncontinue\n}\nall = min(all, at)",
		"partition", "TestRule20TombstoneWaitsForALaggard",
	},
	{
		20, "tombstones wait until every replica is compacted past them", "partition",
		"all = min(all, at)", "all = min(all, max(at, co.CleanedOffset()))",
		"partition", "TestRule20TombstoneWaitsForAllToCompact",
	},
	{
		20, "nothing undecided is compacted", "partition",
		"s.NextOffset > stable,", "stable < 0,",
		"partition", "TestRule20NothingAboveTheLastStableOffset",
	},
	{
		20, "a marker that went leaves no transaction open", "partition",
		"s == nil || s.txnFirst >= decided", "s == nil || s.txnFirst >= 0",
		"partition", "TestRule20MarkerGoneBehindItsBatch",
	},
	{
		21, "Raft's own entries take no offset", "segment",
		"f.Payload = e.Data\nf.Size", "f.Payload = e.Data\nf.NextOffset++\nf.Size",
		"segment", "TestRule21OwnEntriesTakeNoOffset",
	},
	{
		21, "a term fits a leader epoch", "segment",
		"e.Term < term || e.Term > math.MaxInt32:", "e.Term < term:",
		"segment", "TestRule21TermsFitAnEpoch",
	},
	{
		21, "announcements are of a topic's ID", "cluster/leaders",
		"s := t.shard(k)\ns.mu.RLock()\nl, ok := s.m[k]", "s := t.shard(k)\ns.mu.RLock()\nl, ok := s.m[k]\nfor o, x := range s.m {\nif !ok && o.Partition == k.Partition {\nl, ok = x, true\n}\n}",
		"cluster/leaders", "TestRule21LeadersAreOfATopicID",
	},
	{
		21, "a broker that joins pulls who leads", "cluster/leaders",
		"for shard := uint64(0); shard < leaderShards; {", "for shard := uint64(leaderShards); shard < leaderShards; {",
		"cluster/leaders", "TestRule21LeadersArePulled",
	},
}
