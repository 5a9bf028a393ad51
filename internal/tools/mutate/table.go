package main

import "slices"

// removals holds all patches that disable a rule, in the order of the rules.
var removals = slices.SortedStableFunc(slices.Values(slices.Concat(
	ofLiveness, ofStopping, ofDisks, ofEarlySends, ofOutcomes,
	ofLogs, ofQueues, ofShares, ofSleep, ofRocketMQ, ofMirrors, ofTiering, ofBackups, ofObjectStore, ofEpochs, ofSchemas,
)), func(a, b removal) int { return int(a.rule - b.rule) })

// ofLogs holds the patches that disable the rules in docs/design/safety.md.
var ofLogs = []removal{
	// Replica identity.
	{
		1, "a frame for a replica that is not here is refused", "cluster/transport/mux.go",
		"	e, ok := m.endpoints[id]\n	m.mu.RUnlock()\n",
		"	e, ok := m.endpoints[id]\n	for _, other := range m.endpoints {\n		if !ok {\n			e, ok = other, true\n		}\n	}\n	m.mu.RUnlock()\n",
		"cluster/transport", "TestRule1Identity",
	},
	{
		1, "a replica without a configuration gives no vote", "cluster/transport/inbox.go",
		"		// Safety rule 1: an empty replica would grant any vote.\n		if !e.group.HasConfiguration() {", "		if false {",
		"cluster/transport", "TestRule1VotesNeedAConfiguration",
	},
	{
		1, "votes without a folder are a lost replica", "partition/open.go",
		"	case !known && voted:", "	case false:",
		"partition", "TestRule1LogsAndVotesThatAreLost",
	},
	{
		1, "votes without a log are a lost replica", "partition/open.go",
		"	if last == 0 && voted && (!p.identity.emptyOK || p.o.VotesLost) {", "	if false {",
		"partition", "TestRule1LogsAndVotesThatAreLost",
	},
	{
		1, "a log without votes is a lost replica", "partition/open.go",
		"	if last > 0 && !termOne {", "	if false {",
		"partition", "TestRule1LogsAndVotesThatAreLost",
	},
	{
		1, "where the votes were lost a replica without a log is a lost one", "partition/open.go",
		" || o.VotesLost, term > 0", ", term > 0",
		"partition", "TestRule1LogsAndVotesThatAreLost",
	},
	{
		1, "a votes file that was lost is not taken for a first one", "cluster/storage.go",
		", Lost: inCluster, OnFailure", ", OnFailure",
		"integration/simulation", "TestIdentityMatrix",
	},
	{
		1, "a log without votes is a lost replica, in a cluster", "partition/open.go",
		"	if last > 0 && !termOne {", "	if false {",
		"integration/simulation", "TestIdentityMatrix",
	},
	{
		1, "a folder belongs to one replica", "partition/open.go",
		"	case known && (id.self != o.Self ||", "	case known && (false ||",
		"partition", "TestRule1LogsAndVotesThatAreLost",
	},
	{
		1, "a replica that voted is never bootstrapped", "partition/open.go",
		"len(o.Bootstrap) > 0 && !voted {", "len(o.Bootstrap) > 0 {",
		"partition", "TestRule6CrashDuringWipeAndInstall",
	},
	{
		1, "a replica is opened on the disk that it was given to", "cluster/replicas.go",
		"mr.Node == rs.self && mr.Incarnation == rs.inc {", "mr.Node == rs.self {",
		"cluster", "TestRule1ReplicasOfAnotherDisk",
	},
	{
		1, "metadata of an earlier run makes no replica", "cluster/replicas.go",
		" || !r.found && !current {", " || false && !current {",
		"cluster", "TestRule1OldMetadataMakesNoReplica|TestMovedReplicaStaysGone",
	},
	{
		1, "a new leader catches up with the metadata before it changes members", "cluster/reassigner.go",
		"!m.reports.committedAfter(won.at) {", "!m.reports.committedAfter(won.at) && false {",
		"cluster", "TestNewLeaderDoesNotUndoAMove",
	},
	{
		1, "the dead replica of a disk goes before its successor comes", "cluster/member_step.go",
		"ok && old.Incarnation == 0) {", "ok && old.Incarnation == 0) && false {",
		"cluster", "TestNextStepReplacesALostReplica",
	},
	{
		1, "a controller member whose log is gone does not start", "cluster/controller/controller.go",
		"	if member == id && !c.HasState() {", "	if false {",
		"cluster/controller", "TestWipedDisk",
	},
	{
		2, "the term of a vote is held back until the candidate is known", "cluster/votes/stable.go",
		"	if string(key) == keyLastVoteTerm {", "	if false {",
		"cluster/votes", "TestTornVote",
	},
	{
		2, "the controller's vote is one value", "cluster/controller/store.go",
		"		s.heldTerm, s.held = v, true\n",
		"		_ = s.save(s.term, s.hasTerm, v, s.voteCand)\n",
		"cluster/controller", "TestVoteIsWrittenWhole",
	},
	{
		2, "a vote of a torn transaction is not believed", "cluster/votes/store.go",
		"len(sum) != 16 || binary.BigEndian.Uint64(sum) != s.sum ||", "len(sum) != 16 ||",
		"cluster/votes", "TestFlippedBits|TestTornTransaction",
	},
	{
		2, "the newest meta page of the votes is not passed over", "cluster/votes/check.go",
		"	second, err := checkMeta(b[min(first.size, uint64(n)):n], 1)\n	if err != nil {\n		return err\n	}\n",
		"	second, err := checkMeta(b[min(first.size, uint64(n)):n], 1)\n	if err != nil {\n		return nil\n	}\n",
		"cluster/votes", "TestFlippedBits",
	},
	{
		2, "a term does not go back", "cluster/votes/stable.go",
		"	if val < r.highTerm {", "	if false {",
		"cluster/votes", "TestTermDoesNotGoBack",
	},
	{
		2, "a new term waits for the heartbeat handler", "cluster/transport/heartbeat.go",
		"		t.e.beating.Lock()\n		t.e.saved.Store(v)\n		t.e.beating.Unlock()\n", "",
		"cluster/transport", "TestVoteDuringAHeartbeat",
	},
	{
		3, "founders name the same list", "cluster/bootstrap.go",
		"		if !slices.Equal(v.Members, list) {", "		if false {",
		"cluster", "TestFoundersAgreeOnTheSameList",
	},
	{
		3, "every founder has answered", "cluster/bootstrap.go",
		"			if v, ok = views[m.Node]; !ok {\n				return \"\", false\n", "			if v, ok = views[m.Node]; !ok {\n				continue\n",
		"cluster", "TestFoundersAgreeOnTheSameList",
	},
	{
		3, "nobody founds who sees a cluster", "cluster/bootstrap.go",
		"		if m.ClusterID != \"\" {\n			return nil, false", "		if false {\n			return nil, false",
		"cluster", "TestFoundersAgreeOnTheSameList",
	},
	{
		3, "one that joins is no founder", "cluster/bootstrap.go",
		"		if m.Expect == f.expect {", "		if true {",
		"cluster", "TestFoundersAgreeOnTheSameList",
	},
	{
		3, "the handshake compares clusters", "cluster/transport/handshake.go",
		"	if ours != \"\" && theirs != \"\" && ours != theirs {", "	if false {",
		"cluster/transport", "TestHandshakeRefusals",
	},
	{
		3, "a disk follows the metadata of its own cluster alone", "cluster/image.go",
		"	switch id := n.ClusterID(); id {\n	case img.ClusterID:", "	switch id := n.ClusterID(); id {\n	case id:",
		"cluster", "TestRule3MetadataOfAnotherCluster",
	},
	{
		3, "the cluster's ID is set once", "cluster/meta/apply.go",
		"	case e.img.ClusterID != \"\" && e.img.ClusterID != c.ClusterID:", "	case false:",
		"cluster/meta", "TestClusterIDIsSetOnce",
	},

	// Validation of Raft requests.
	{
		4, "the commit index ends with the request", "cluster/transport/guard.go",
		"	q.LeaderCommitIndex = min(q.LeaderCommitIndex, q.PrevLogEntry+uint64(len(q.Entries)))\n", "",
		"cluster/transport", "TestRule4CommitIndexIsClamped|TestInboxConformance",
	},
	{
		4, "a deposed controller sends no commit index of a later term", "cluster/controller/commits.go",
		"e != nil && e.term == term", "e != nil",
		"cluster/controller", "TestRule4PipelineSendsOnlyCommitsOfItsOwnTerm",
	},
	{
		5, "what lies below the log start is cut off", "cluster/transport/guard.go",
		"	if q.PrevLogEntry >= floor {\n		return\n	}\n", "	if true {\n		return\n	}\n",
		"cluster/transport", "TestRule5BelowTheLogStart|TestInboxConformance",
	},
	{
		5, "a request all below the log start is handed on bare", "cluster/transport/guard.go",
		"		q.Entries, q.PrevLogEntry, q.PrevLogTerm, q.LeaderCommitIndex = nil, 0, 0, 0\n", "",
		"cluster/transport", "TestRule5BelowTheLogStart",
	},
	{
		6, "a log that has the snapshot's entry is left alone", "cluster/transport/guard.go",
		"	case known && have == term:\n", "	case known && have == term && false:\n",
		"cluster/transport", "TestRule6Snapshot",
	},
	{
		6, "a log that has passed the snapshot is left alone", "cluster/transport/guard.go",
		"	case index <= g.Committed() || (first > 0 && index <= first-1):\n", "	case first > last:\n",
		"cluster/transport", "TestRule6Snapshot",
	},
	{
		6, "a log that differs is wiped, not replaced", "cluster/transport/guard.go",
		"	case known:\n		return snapshotWipe\n", "	case known:\n		return snapshotInstall\n",
		"cluster/transport", "TestRule6Snapshot",
	},
	{
		6, "nothing is wiped for a deposed leader", "cluster/transport/snapshot.go",
		"	if err != nil || !resp.Success {\n		r := raft.RPCResponse{Error: err}", "	if err != nil {\n		r := raft.RPCResponse{Error: err}",
		"cluster/transport", "TestRule6Snapshot",
	},
	{
		6, "committed entries are never wiped", "partition/wipe.go",
		"have != term && index > p.Committed() && index", "have != term && index",
		"partition", "TestRule6CommittedEntriesStay",
	},
	{
		6, "a wiped replica does not vote before it holds again what it acknowledged", "partition/group.go",
		"	return p.failed() == nil && p.log.LastIndex() >= floor", "	return p.failed() == nil && floor <= 1<<63",
		"partition", "TestRule6NoVoteBelowTheFloor",
	},
	{
		6, "the decision to wipe is durable first", "partition/wipe.go",
		"	if err := vfs.WriteFile(p.o.FS, p.o.Dir, filepath.Join(p.o.Dir, wipeName), b); err != nil {", "	if err := error(nil); err != nil {",
		"partition", "TestRule6CrashDuringWipeAndInstall",
	},
	{
		6, "an install is finished at the next start", "partition/open.go",
		"	return p.finishInstall()\n", "	return nil\n",
		"partition", "TestRule6CrashDuringWipeAndInstall",
	},
	{
		6, "a wiped controller member does not vote before it has caught up", "cluster/controller/wipe.go",
		"	if c.failed() != nil || r == nil || r.AppliedIndex() < floor {", "	if r == nil {",
		"cluster/controller", "TestWipe",
	},
	{
		7, "a term that cannot be saved stops the group, not the process", "partition/group.go",
		"	if string(key) == keyCurrentTerm {\n		return nil\n	}\n	return err\n", "	return err\n",
		"partition", "TestRule7VotesFailureDoesNotPanic",
	},
	{
		7, "a store that fails after a truncation restarts the group", "partition/logstore.go",
		"	case p.store.truncated:\n", "	case false:\n",
		"partition", "TestRule7StoreFailureAfterTruncation",
	},
	{
		7, "a damaged log stops its group", "partition/logstore.go",
		"segment.ErrCorrupt) {\n\t\tp.failStop(err)\n", "segment.ErrCorrupt) {\n",
		"partition", "TestRule7StoreFailureStopsTheGroup",
	},
	{
		7, "a term that was set back restarts the group", "partition/group.go",
		"		v.p.requestRestart(restartRequest{why: \"the term was about to be set back\"})\n", "",
		"partition", "TestRule7TermDoesNotGoBack",
	},
	{
		7, "a configuration that cannot be read does not reach Raft", "cluster/transport/guard.go",
		"		if l.Type == raft.LogConfiguration {", "		if false {",
		"cluster/transport", "TestBadEntriesAreRefused",
	},
	{
		7, "a full disk leaves the log as it was before the call", "segment/append.go",
		"	if !isFull(err) {", "	if !isFull(err) || true {",
		"segment", "TestDiskFull",
	},
	{
		7, "the controller's member stops when a store fails after a truncation", "cluster/controller/store.go",
		"	if s.truncated {", "	if false {",
		"cluster/controller", "TestRule7StoreFailuresStopTheMember",
	},

	// The log on disk.
	{
		8, "an append is synced before it counts", "segment/append.go",
		"		if cfg.Fsync {\n			if err := l.o.Sync.syncAppend(", "		if false {\n			if err := l.o.Sync.syncAppend(",
		"segment", "TestCrashAtEverySync",
	},
	{
		8, "what a start found is synced before it counts", "segment/tail.go",
		"	if err := l.o.Sync.Sync(Append{File: t.f, Len: int(s.size)}); err != nil {", "	if err := error(nil); err != nil {",
		"segment", "TestKillThenPowerLoss|TestRule8KillAtEveryOperation",
	},
	{
		8, "the names that a start found are synced", "segment/recover.go",
		"		if err := l.o.FS.SyncDir(l.o.Dir); err != nil {", "		if err := error(nil); err != nil {",
		"segment", "TestRule8KillAtEveryOperation",
	},
	{
		8, "the name of a new segment is synced", "segment/append.go",
		"	if err := l.o.FS.SyncDir(l.o.Dir); err != nil {\n		f.Close()", "	if err := error(nil); err != nil {\n		f.Close()",
		"segment", "TestCrashAtEverySync",
	},
	{
		8, "after a failed sync nothing is appended", "segment/append.go",
		"				return l.fail(\"sync\", err)\n", "				_ = err\n",
		"segment", "TestFailedSync|TestEveryErrorOnce",
	},
	{
		8, "all who wait for a failed sync hear of it", "segment/syncer.go",
		"	if fs.err != nil {\n		s.mu.Unlock()\n		return fs.err\n	}\n", "",
		"segment", "TestRule8WaitersOfAFailedSync",
	},
	{
		8, "pages of a failed sync are written again", "segment/tail.go",
		"	if l.distrusted {\n		if err := t.rewrite(", "	if false {\n		if err := t.rewrite(",
		"segment", "TestRule8FailedSyncThenKill",
	},
	{
		8, "after a failed write no vote is stored", "cluster/votes/store.go",
		"	s.err = err\n	s.mu.Unlock()\n	s.o.Logger.Error(", "	s.mu.Unlock()\n	s.o.Logger.Error(",
		"cluster/votes", "TestFailedWrite",
	},
	{
		8, "a sync of the whole file system does not stand for a file's own", "cluster/opensync.go",
		"		_ = f.o.s.syncAll()\n", "		if f.o.s.syncAll() == nil {\n			return nil\n		}\n",
		"cluster", "TestRule8GatheredSyncTellsOfEachFile",
	},
	{
		8, "the files of a new replica are synced before its folder has a name", "internal/vfs/staging/staging.go",
		"		if err := f.File.Sync(); err != nil {\n			return err\n		}\n", "		_ = f\n",
		"internal/vfs/staging", "TestCrashAtEverySync|TestFailedSync",
	},
	{
		9, "a truncation cuts the file", "segment/truncate.go",
		"	if err := l.file.Truncate(c.pos); err != nil {\n		return l.fail(\"truncate\", err)\n	}\n", "",
		"segment", "TestCrashAtEverySync",
	},
	{
		9, "a truncation is synced before it returns", "segment/truncate.go",
		"	if err := l.o.Sync.Sync(Append{File: l.file, Pos: c.pos}); err != nil {", "	if err := error(nil); err != nil {",
		"segment", "TestCrashAtEverySync",
	},
	{
		9, "the index is cut durably before the log", "segment/index.go",
		"		if err := f.Sync(); err != nil {\n			return err\n		}\n", "",
		"segment", "TestCrashAtEverySync",
	},
	{
		9, "segments behind a truncation are removed durably", "segment/truncate.go",
		"	return l.o.FS.SyncDir(l.o.Dir)\n}\n\n// AdvanceStart", "	return nil\n}\n\n// AdvanceStart",
		"segment", "TestRule9SegmentsBehind",
	},
	{
		10, "what the journal holds is written before a log is opened", "segment/journal.go",
		"	if err := j.replay(); err", "	if err := error(nil); err",
		"segment", "TestRule10CrashAtEverySync",
	},
	{
		10, "a truncation has the journal forget", "segment/truncate.go",
		"	if journaled { // a replay", "	if false { // a replay",
		"segment", "TestRule10CrashAtEverySync",
	},
	{
		10, "before the journal forgets, the log's own file is synced", "segment/truncate.go",
		"	if journaled || c.s", "	if c.s",
		"segment", "TestRule10CrashAtEverySync",
	},
	{
		10, "a reset has the journal forget", "segment/truncate.go",
		"	if err := l.forgetJournaled(); err != nil {\n		return l.fail(\"reset\", err)\n	}\n", "",
		"segment", "TestRule10CrashAtEverySync",
	},
	{
		10, "the journal is written over only when the logs' own files are synced", "segment/journal.go",
		"	if o.busy || len(o.dirty) > 0 {", "	if false {",
		"segment", "TestRule10WaitsForFlush",
	},
	{
		10, "a journal file shrinks only after its new generation is durable", "segment/journal.go",
		"	if begin != nil {\n", "	if begin != nil {\n		j.shrink()\n",
		"segment", "TestRule10ShrinksAfterTheSwitch",
	},
	{
		10, "only a cleanly closed log is reopened without a replay", "segment/journal_replay.go",
		"return l != nil && !l.broken.Load()", "return l == nil || !l.broken.Load()",
		"segment", "TestRule10ReplaysUnlessClosedCleanly",
	},
	{
		10, "a journaled segment is synced before its file is closed", "segment/suspend.go",
		"if err := l.syncJournaled(); err", "if err := error(nil); err",
		"segment", "TestRule10SleepingLogSurvivesAForgottenWriteError",
	},
	{
		10, "a flush syncs the log's own file", "segment/recover.go",
		"	if err := l.o.Sync.Sync(Append{File: f}); err != nil {\n		l.broken", "	if err := error(nil); err != nil && f != nil {\n		l.broken",
		"segment", "TestRule10WrittenOver",
	},
	{
		10, "only the last segment is replayed: the others were synced, and may be compacted", "segment/journal_replay.go",
		"return segmentName(r.base)+logSuffix != last })", "return false })",
		"segment", "TestRule10CrashAtEverySync",
	},
	{
		10, "a log that failed gets from the journal what its files may lack", "segment/recover.go",
		"	return l.o.Sync.journal.restore(l.name)\n", "	return nil\n",
		"segment", "TestRule10FlushFails",
	},
	{
		10, "the first batch of a generation is synced by itself", "segment/journal.go",
		"		if _, err = f.WriteAt(begin, 0); err == nil {\n			err = f.Sync()\n		}\n", "		_, err = f.WriteAt(begin, 0)\n",
		"segment", "TestRule10CrashAtEverySync",
	},
	{
		10, "a batch that is missing between others is damage", "segment/journal_scan.go",
		"			if s.gen == 0 || b.gen == newest+1 || b.gen == s.gen && b.number", "			if s.gen == 0 && b.gen > newest && b.number",
		"segment", "TestJournalFlips",
	},
	{
		10, "of the journal's files the older one goes first", "segment/journal_files.go",
		"[]int{1 - newest, newest}", "[]int{newest, 1 - newest}",
		"segment", "TestRule10OneFileRemoved",
	},
	{
		10, "a file speaks of its logs until it is written over on the disk", "segment/journal.go",
		"j.gen, 0, o.named, make(", "j.gen, 0, nil, make(",
		"segment", "TestRule10ForgetWhileTurning",
	},
	{
		10, "a file that was not surely written over is removed first", "segment/journal_flush.go",
		"		newest = 1 - newest\n", "",
		"segment", "TestRule10RemovedAfterFailedTurn",
	},
	{
		10, "a file with a first batch only may be the older one", "segment/journal_replay.go",
		"s.batches > 1 {", "s.batches > 0 {",
		"segment", "TestRule10RemovedAfterFailedTurn",
	},
	{
		10, "the journal goes on without a log that cannot be synced", "segment/journal_flush.go",
		"	err := j.keepUnsynced(logs)\n", "	err := error(nil)\n	if len(logs) > 0 {\n		err = ErrNoJournal\n	}\n",
		"segment", "TestRule10JournalOneBadLog",
	},
	{
		10, "a log is known to stand in the file that has its record", "segment/journal.go",
		"		c.named[a.name] = true", "		_ = a",
		"segment", "TestRule10NamedWhereWritten",
	},
	{
		10, "a part of an append, which may be taken back, is not journaled", "segment/syncer.go",
		"	if whole && size", "	if size",
		"segment", "TestRule9AppendUndone",
	},
	{
		10, "an append counts when the journal is synced", "segment/journal.go",
		"		_, err = f.WriteAt(j.buf, at)\n	}\n	if err == nil {\n		err = j.sync(f)\n	}\n", "		_, err = f.WriteAt(j.buf, at)\n	}\n",
		"segment", "TestRule10CrashAtEverySync",
	},
	{
		11, "a batch's base offset is the next one", "segment/frame.go",
		"	if e.BaseOffset != prev.NextOffset {", "	if false {",
		"segment", "TestFlippedBits|TestRule11Follows",
	},
	{
		11, "a batch's epoch is the term in force", "segment/frame.go",
		"e.Term < term || e.Type == Batch && e.Term != term && term != 0 {", "e.Term < term {",
		"segment", "TestFlippedBits|TestRule11Follows",
	},
	{
		11, "reserved frames have a CRC", "segment/frame.go",
		"	return reservedCRC(frame) == binary.BigEndian.Uint32(frame[17:])", "	return true",
		"segment", "TestFlippedBits",
	},
	{
		11, "a leader's batch has the offset and the epoch that are due", "segment/append.go",
		"			if e.Stamped && (", "			if false && (",
		"segment", "TestStamped",
	},
	{
		11, "entries of a request follow one another", "cluster/transport/guard.go",
		"		if l.Index != p.prevIndex+1+uint64(i) {", "		if false {",
		"cluster/transport", "TestBadEntriesAreRefused",
	},
	{
		11, "terms in a request do not fall", "cluster/transport/guard.go",
		"		if l.Term < term || l.Term > p.term {", "		if false {",
		"cluster/transport", "TestBadEntriesAreRefused",
	},
	{
		12, "a log that ends below what was durable is damaged", "partition/open.go",
		"	if lost != \"\" && (kept.durable || !p.identity", "	if lost != \"\" && false && (kept.durable || !p.identity",
		"partition", "TestRule12LossIsNotClampedAway",
	},
	{
		12, "what was promised without fsync proves no damage", "partition/loop.go",
		"durable: p.log.Durable(index),", "durable: p.log.Durable(index) || true,",
		"partition", "TestRule12SwitchToFsyncIsNoDamage",
	},
	{
		12, "a bad frame below what was durable is damage, and nothing is cut", "segment/tail.go",
		"	if l.o.DurableIndex >= max(c.index, 1) {", "	if false {",
		"segment", "TestRule12ShorterThanDurable",
	},
	{
		12, "a hole ends a log only if it reads as zeros", "segment/tailread.go",
		"			t.hole = 0\n", "",
		"segment", "TestRule12FalseHoleDoesNotEndTheLog",
	},
	{
		12, "a log shorter than what was durable is damage", "segment/recover.go",
		"	if last := l.lastIndex(); l.o.DurableIndex > last {", "	if last := l.lastIndex(); last > l.o.DurableIndex+1<<62 {",
		"segment", "TestRule12ShorterThanDurable",
	},
	{
		12, "a bad frame with a sound one behind it is damage", "segment/tail.go",
		"	if at >= 0 {\n		return fmt.Errorf(\"%w: %w, and a valid frame", "	if false {\n		return fmt.Errorf(\"%w: %w, and a valid frame",
		"segment", "TestFlippedBits",
	},
	{
		12, "what stands before an append that the journal has was durable", "segment/tail.go",
		"	case l.name != \"\" && l.o.Sync.journal.wasDurable", "	case false && l.o.Sync.journal.wasDurable",
		"segment", "TestRule12JournalProvesWhatCounted",
	},
	{
		12, "Raft starts from what was committed, not from the log's end", "partition/snapshots.go",
		"		index := p.applied.Load()\n", "		index := p.log.LastIndex()\n",
		"partition", "TestRule12StartFromTheKeptHighWatermark",
	},
	{
		13, "a replica that lost power without sync rests", "partition/recovery.go",
		"	if voted && !rec.Clean && (was.suspect || rec.Unsynced && !rec.SameBoot) {", "	if voted && !rec.Clean && was.suspect {",
		"partition", "TestRule13UncleanReplicaRests",
	},
	{
		13, "a replica rests when its broker's journal is damaged", "partition/recovery.go",
		"	if voted && !rec.Clean && (was.suspect || rec.Unsynced && !rec.SameBoot) {", "	if voted && !rec.Clean && rec.Unsynced && !rec.SameBoot {",
		"partition", "TestRule13DoubtedReplicaRests",
	},
	{
		13, "a log that was not heard is waited for", "cluster/recovery_decide.go",
		"	case len(j.missing) > 0 || j.best.ID == 0:", "	case j.best.ID == 0:",
		"cluster", "TestRule13Judge",
	},
	{
		13, "the highest (last term, last index) is chosen", "cluster/recovery_decide.go",
		"(j.best.ID == 0 || b.end().Before(s.end()) ||", "(j.best.ID == 0 || b.LastIndex < s.LastIndex ||",
		"cluster", "TestRule13Judge",
	},
	{
		13, "its term is above all that were seen", "cluster/recovery_decide.go",
		"		j.term = max(j.term, s.Term+1)\n", "		j.term = s.Term + 1\n",
		"cluster", "TestRule13Judge",
	},
	{
		13, "where clean voters can elect nothing is chosen", "cluster/recovery_decide.go",
		"		if votes && s.clean() && cleanMajority(s.Voters, heard) {", "		if votes && false {",
		"cluster", "TestRule13Judge",
	},
	{
		13, "a learner does not say who votes", "cluster/recovery_decide.go",
		"		if votes && s.clean()", "		if (votes || true) && s.clean()",
		"cluster", "TestRule13Judge",
	},
	{
		13, "a replica on a disk that was replaced is waited for", "cluster/recovery_decide.go",
		"		return img.Brokers[r.Node] == nil || r.Incarnation == 0\n", "		return img.Brokers[r.Node] == nil || r.Incarnation != img.Brokers[r.Node].Incarnation\n",
		"cluster", "TestRule13FormerDiskIsPresent",
	},
	{
		13, "of two choices of a log one stands", "cluster/meta/apply_recovery.go",
		"	if err := p.checkEpoch(t, max(c.Epoch, 0)); err != nil {", "	if err := error(nil); err != nil {",
		"cluster/meta", "TestRule13Recovery",
	},
	{
		13, "the chosen replica alone ends the recovery", "cluster/meta/apply_recovery.go",
		"p.Recovery.Replica != c.ID || p.Recovery.Term != c.Term {", "false {",
		"cluster/meta", "TestRule13Recovery",
	},
	{
		13, "the others come back as new replicas", "cluster/meta/apply_recovery.go",
		"			next = e.replaceLost(next, r)\n", "			_ = r\n",
		"cluster/meta", "TestRule13Recovery",
	},
	{
		13, "a leader takes nothing while another log is chosen", "partition/append.go",
		"	if p.o.Overruled.Load() {", "	if false {",
		"partition", "TestRule13OverruledLeaderTakesNothing",
	},
	{
		13, "who leads has the choice of another log dropped", "cluster/member_step.go",
		"	if r, leaving, ok := img.OtherChosen(p, self.ID); ok {", "	if r, leaving, ok := img.OtherChosen(p, self.ID); ok && false {",
		"cluster", "TestRule13NextStepDropsTheChoice",
	},
	{
		14, "a full disk is left with hysteresis", "cluster/disk.go",
		"	case int64(free) >= mark+mark/4:", "	case int64(free) >= mark:",
		"cluster", "TestRule14DiskGuard",
	},
	{
		14, "produce is refused below the mark", "cluster/disk.go",
		"	case int64(free) < mark:\n		d.full.Store(true)", "	case int64(free) < mark:\n		d.full.Store(false)",
		"cluster", "TestRule14DiskGuard",
	},
	{
		14, "produce is refused before Raft", "partition/append.go",
		"		if err := p.o.DiskFull(); err != nil {", "		if err := error(nil); err != nil {",
		"partition", "TestRule14FullDiskRefusesProduce",
	},
	{
		14, "produce is refused unless a majority has room", "cluster/disk.go",
		"room > len(voters)/2", "room > 0",
		"cluster", "TestRule14FullFollowers",
	},
	{
		14, "what room a follower has left is for commands", "partition/logstore.go",
		"p.o.DiskReserved.Load() &&", "false &&",
		"partition", "TestRule14FollowerKeepsRoom",
	},
	{
		14, "full followers store the records in flight", "partition/reserve.go",
		"index > r.leaderCommit.Load()", "false",
		"partition", "TestRule14FullFollowersStoreRecordsInFlight",
	},
	{
		14, "votes have a reserve", "cluster/votes/store.go",
		"	if s.o.ReserveBytes > 0 {", "	if false {",
		"cluster/votes", "TestRule14ReserveIsTaken",
	},

	// Producers.
	{
		15, "the log takes tickets of its own term alone", "partition/ticket.go",
		"	if t.term != logTerm || t.epoch < g.epoch ||", "	if t.epoch < g.epoch ||",
		"partition", "TestRule15GateLetsInABeginning",
	},
	{
		15, "the log takes exactly the next ticket", "partition/ticket.go",
		"	if t.n != g.next {\n		g.void = true\n		return false\n	}\n", "	if t.n != g.next {\n		g.next = t.n\n	}\n",
		"partition", "TestRule15GateLetsInABeginning|TestRule15OutOfTurnIsVoid",
	},
	{
		15, "after a failed store the rest of the epoch is void", "partition/ticket.go",
		"(t.epoch == g.epoch && g.void) {", "false {",
		"partition", "TestRule15FailedStoreVoidsTheEpoch",
	},
	{
		15, "what is refused is stored as void", "partition/logstore.go",
		"	if own && !p.store.gate.admit(t, l.Term) {\n		k = kindVoid\n	}\n", "	if own {\n		p.store.gate.admit(t, l.Term)\n	}\n",
		"partition", "TestRule15OutOfTurnIsVoid",
	},
	{
		15, "an entry without a ticket is void", "partition/ticket.go",
		"	return 0, ticket{}, false\n}\n\n// ticketGate", "	return kindBatch, ticket{}, false\n}\n\n// ticketGate",
		"partition", "TestRule15EntriesWithoutTicketAreVoid",
	},
	{
		15, "a dropped append is found by a fence", "partition/loop.go",
		"		p.sendFence()\n		soon(fenceEvery)", "		soon(fenceEvery)\n		p.mu.Lock()\n		p.leader.ready = true\n		p.mu.Unlock()",
		"partition", "TestRule15FenceFindsDroppedAppends",
	},
	{
		15, "leadership is handed over with nothing in flight", "partition/transfer.go",
		"		if n == 0 {\n			break\n		}\n", "		if n >= 0 {\n			break\n		}\n",
		"partition", "TestRule15TransferWaitsForAppends",
	},
	{
		15, "appends wait while leadership is handed over", "partition/append.go",
		"	if p.leader.paused || !p.fits(o) {", "	if !p.fits(o) {",
		"partition", "TestTransferDrains",
	},
	{
		15, "a duplicate of a batch in flight waits for that batch", "partition/producers.go",
		"		if o.producerEpoch == epoch && o.seq.first == first && o.seq.last == last {", "		if false {",
		"partition", "TestDuplicateInFlight",
	},
	{
		15, "a producer that is not known begins where its client sends again from", "partition/producers.go",
		"	case s.end < 0 && !newEpoch && o.resent:", "	case s.end < 0 && !newEpoch:",
		"partition", "TestRule15UnknownProducerBeginsInOrder",
	},
	{
		15, "batches that are refused before they reach the partition count as sent", "server/kafka/produce.go",
		"			c.sender.Arrived(p.topic.ID, p.partition, all[i])\n", "",
		"server/kafka", "TestProduceOfAnUnknownProducer",
	},
	{
		15, "a batch that was verified before its transaction's marker stays out", "partition/txn.go",
		"(st == nil || g.marks >= st.marked)", "true",
		"partition", "TestTxnRules|TestTxnInFlight",
	},
	{
		15, "what was verified under another leadership stays out", "partition/append.go",
		"(o.guard.term != 0 && !p.continues(o.guard.term, p.leader.term)) {", "false {",
		"partition", "TestTxnGuardIsForOneTerm",
	},
	{
		15, "a producer with an open transaction is not forgotten", "partition/command.go",
		"s == nil || s.txnFirst >= decided", "s == nil",
		"partition", "FuzzApplyCommand",
	},

	// Leaders and reads.
	{
		16, "a leader announces itself after its barrier", "partition/loop.go",
		"	serve := p.leader.term != 0 && p.leader.ready\n", "	serve := p.leader.term != 0\n",
		"partition", "TestRule16NotServingBeforeTheBarrier",
	},
	{
		16, "OFFSET_OUT_OF_RANGE follows a VerifyLeader", "partition/read.go",
		"		err := p.VerifyLeader(ctx)\n		cancel()\n", "		err := ctx.Err()\n		cancel()\n",
		"partition", "TestRule16StaleLeaderIsSilent",
	},
	{
		16, "a final word to a producer follows a VerifyLeader", "partition/append.go",
		"	if stale := p.VerifyLeader(ctx); stale != nil {", "	if stale := ctx.Err(); stale != nil {",
		"partition", "TestRule16StaleLeaderJudgesNoProducer",
	},
	{
		16, "that a marker has nothing to do follows a VerifyLeader", "partition/append.go",
		"	if stale := p.VerifyLeader(ctx); stale != nil {", "	if stale := ctx.Err(); stale != nil {",
		"partition", "TestRule16StaleLeaderSaysOfNoMarkerThatItIsDone",
	},
	{
		16, "the end of the log by time follows a VerifyLeader", "partition/offsets.go",
		"	return -1, -1, -1, p.VerifyLeader(ctx)\n}\n\n// localOffsetForMaxTime", "	return -1, -1, -1, nil\n}\n\n// localOffsetForMaxTime",
		"partition", "TestRule16StaleLeaderIsSilent",
	},
	{
		16, "a round of VerifyLeader begins after the call", "partition/verify.go",
		"			v.next = r\n", "			r = v.running\n",
		"partition", "TestRule16RoundsBeginAfterTheCall",
	},
	{
		16, "voters confirm the leader, not learners", "partition/verify.go",
		"p.o.Self.ServerID(), term, since) {", "p.o.Self.ServerID(), term, since) || true {",
		"partition", "TestRule16VotersConfirm",
	},
	{
		16, "the client's leader epoch is checked", "partition/read.go",
		"	case asked < 0 || asked == epoch:", "	case true:",
		"partition", "TestReadAndEpochs",
	},
	{
		16, "a fetch reads all partitions after the metadata or the ACLs change", "server/kafka/fetch_watch.go",
		"		for _, p := range w.parts {\n			changed(p)\n		}\n", "",
		"server/kafka", "TestFetchEqualsFullScan",
	},
	{
		16, "a fetch does not skip a partition whose write may stall", "partition/watch.go",
		"!p.store.storing.Longer(half) && ", "",
		"partition", "TestWatcherMissesNoChange",
	},
	{
		16, "OffsetFetch follows a VerifyLeader", "service/coordinator/group/offsets.go",
		"			verified[s] = s.lead.Verify(ctx)\n", "			verified[s] = ctx.Err()\n",
		"service/coordinator/group", "TestRule16StaleCoordinatorIsSilent",
	},
	{
		16, "ListGroups follows a VerifyLeader", "service/coordinator/group/admin.go",
		"		if err := s.lead.Verify(ctx); err != nil {", "		if err := ctx.Err(); err != nil {",
		"service/coordinator/group", "TestRule16StaleCoordinatorIsSilent",
	},
	{
		16, "DescribeGroups follows a VerifyLeader", "service/coordinator/group/admin.go",
		"			err = s.lead.Verify(ctx)\n", "			err = ctx.Err()\n",
		"service/coordinator/group", "TestRule16StaleCoordinatorIsSilent",
	},
	{
		16, "ConsumerGroupDescribe follows a VerifyLeader", "service/coordinator/group/consumer_describe.go",
		"			err = s.lead.Verify(ctx) //", "			err = ctx.Err() //",
		"service/coordinator/group", "TestRule16StaleConsumerCoordinatorIsSilent",
	},
	{
		16, "what members are told for good follows a VerifyLeader", "service/coordinator/group/consumer_lead.go",
		"		return s.lead.Verify(s.lead.Context())\n", "		return s.lead.Context().Err()\n",
		"service/coordinator/group", "TestConsumerStaleLeader|TestRule16StaleConsumerCoordinatorIsSilent",
	},
	{
		16, "SyncGroup in a group of KIP-848 follows a VerifyLeader", "service/coordinator/group/consumer_classic.go",
		"		d.final = true\n		return nil\n", "		return nil\n",
		"service/coordinator/group", "TestRule16StaleConsumerCoordinatorIsSilent",
	},
	{
		16, "decisions about transactions that log nothing follow a VerifyLeader", "service/coordinator/txn/coordinator.go",
		"		if err := l.Verify(ctx); err != nil {\n			return decision{}, err\n", "		if err := ctx.Err(); err != nil {\n			return decision{}, err\n",
		"service/coordinator/txn", "TestRule16StaleCoordinatorIsSilent",
	},
	{
		16, "the verification of a transaction follows a VerifyLeader", "service/coordinator/txn/coordinator.go",
		"		err = l.Verify(ctx)\n	}\n	if err != nil {\n		return fail(", "		err = ctx.Err()\n	}\n	if err != nil {\n		return fail(",
		"service/coordinator/txn", "TestRule16StaleCoordinatorIsSilent",
	},
	{
		16, "DescribeTransactions follows a VerifyLeader", "service/coordinator/txn/coordinator.go",
		"		err = l.Verify(ctx)\n	}\n	if err != nil {\n		return nil,", "		err = ctx.Err()\n	}\n	if err != nil {\n		return nil,",
		"service/coordinator/txn", "TestRule16StaleCoordinatorIsSilent",
	},
	{
		16, "ListTransactions follows a VerifyLeader", "service/coordinator/txn/coordinator.go",
		"		if err := l.Verify(ctx); err != nil {\n			return nil, coordinator", "		if err := ctx.Err(); err != nil {\n			return nil, coordinator",
		"service/coordinator/txn", "TestRule16StaleCoordinatorIsSilent",
	},
	{
		16, "markers carry the epoch of their coordinator", "service/coordinator/txn/markers.go",
		"m.e.lead.Epoch()", "0",
		"service/coordinator/txn", "TestRule16MarkersCarryTheCoordinatorsEpoch",
	},
	{
		16, "a marker of a coordinator of the past is refused", "partition/producers.go",
		"	case m.CoordinatorEpoch < s.coordinator:", "	case false:",
		"partition", "TestTxnRules",
	},
	{
		16, "the coordinator's epoch is known of what is applied", "partition/stable.go",
		"		st.coordinator = end.CoordinatorEpoch\n", "",
		"partition", "TestTxnRules",
	},
	{
		17, "TimeoutNow needs a majority that lost the leader", "cluster/failover/decide.go",
		"	if lost < len(voters)/2+1 {", "	if lost < 1 {",
		"cluster/failover", "TestDecide|TestAtMostOneStands",
	},
	{
		17, "the best log wins", "cluster/failover/decide.go",
		"		if b := answers[best]; better(a, b) || !better(b, a) && before(v, best, voters) {", "		if before(v, best, voters) {",
		"cluster/failover", "TestDecide|TestAtMostOneStands",
	},
	{
		17, "ties are broken in one order", "cluster/failover/decide.go",
		"better(a, b) || !better(b, a) && before(v, best, voters) {", "better(a, b) {",
		"cluster/failover", "TestDecide|TestAtMostOneStands",
	},
	{
		17, "a leader of the term is respected", "cluster/failover/decide.go",
		"		if a.state == stateLeader && a.term >= me.term {", "		if false {",
		"cluster/failover", "TestDecide",
	},
	{
		17, "a candidate is given its time", "cluster/failover/decide.go",
		"	if grace && (candidate ||", "	if false && (candidate ||",
		"cluster/failover", "TestDecide",
	},
	{
		17, "a learner does not stand", "cluster/failover/decide.go",
		"	if !me.voter {", "	if false {",
		"cluster/failover", "TestDecide",
	},
	{
		17, "a promise to wait is kept", "cluster/failover/round.go",
		"	if v == verdictCampaign && f.promisedLocked(o.r.Self, now) {", "	if false {",
		"cluster/failover", "TestPromiseToWaitIsKept",
	},
	{
		17, "a replica without a configuration does not stand", "cluster/transport/inbox.go",
		"	if !e.group.HasConfiguration() {\n		return fmt.Errorf(\"%w: %s\", ErrNoConfiguration, e.addr)", "	if false {\n		return fmt.Errorf(\"%w: %s\", ErrNoConfiguration, e.addr)",
		"cluster/transport", "TestRule17EmptyReplicaDoesNotStand",
	},
	{
		17, "Raft keeps its pre-vote", "partition/group.go",
		"	if pre, ok := t.(raft.WithPreVote); ok {", "	if pre, ok := t.(raft.WithPreVote); ok && false {",
		"partition", "TestRule17PreVoteIsKept",
	},
	{
		18, "the lease is at most half the heartbeat timeout", "cluster/timing/timing.go",
		"	def(&t.Lease, 5*time.Second)", "	def(&t.Lease, 6*time.Second)",
		"cluster/timing", "TestRule18TimingsFit",
	},
	{
		18, "a second broker waits longer than a round takes", "cluster/timing/timing.go",
		"	def(&t.DeferFor, 150*time.Millisecond)", "	def(&t.DeferFor, 20*time.Millisecond)",
		"cluster/timing", "TestRule18TimingsFit",
	},

	// Retention, compaction, checkpoints.
	{
		19, "segments go after the checkpoint below their successor", "partition/loop.go",
		"f > 0 && p.checkpoints.durable[f-1] {", "f > 0 {",
		"partition", "TestRule19LogStartWaitsForTheCheckpoint",
	},
	{
		19, "a follower lets nothing go that it has not applied", "partition/loop.go",
		"	offset = min(offset, p.state.next)\n", "",
		"partition", "TestRule19FollowedStartIsOfWhatIsThere",
	},
	{
		19, "Raft's compaction does not move the log start", "partition/logstore.go",
		"	if lo > hi || lo > last || hi < last {", "	if lo > hi || lo > last {",
		"partition", "TestRule19CompactionIsRetentionsBusiness",
	},
	{
		19, "the log start does not go back", "partition/tier_list.go",
		"	if offset > p.logStart.Load() {", "	if true {",
		"partition", "TestRule19LogStartDoesNotGoBack",
	},
	{
		19, "the log start moves by a replicated command", "partition/retain.go",
		"	if _, err = p.propose(ctx, encodeLogStart(to)); errors", "	p.logStart.Store(to)\n	if err = ctx.Err(); errors",
		"partition", "TestRetention",
	},
	{
		19, "a step of retention is bounded", "partition/retain.go",
		"if more = steps == retainStep; more {", "if more = steps == retainStep; false {",
		"partition", "TestRule19RetentionStepIsBounded",
	},
	{
		19, "nothing goes for its age by a clock that is far from the others'", "partition/retain.go",
		"c.RetentionTime >= 0 && p.o.ClockTrusted(now) == nil", "c.RetentionTime >= 0",
		"integration/simulation", "TestRule19JumpedClockDeletesNothing",
	},
	{
		19, "committed offsets do not go by a clock that is far from the others'", "service/coordinator/group/retention.go",
		"_, err := (*n).Clock()\n	return err", "return nil",
		"service/coordinator/group", "TestRule19JumpedClockKeepsOffsets",
	},
	{
		19, "a clock is trusted by a majority", "cluster/clock.go",
		"2*agree <= n {", "agree < 1 {",
		"cluster", "TestRule19ClockOfAMajority",
	},
	{
		20, "tombstones wait for every replica", "partition/compact.go",
		"			if !ok {\n				return nil\n			}\n			all = min(all, at)", "			if !ok {\n				continue\n			}\n			all = min(all, at)",
		"partition", "TestRule20TombstoneWaitsForALaggard",
	},
	{
		20, "tombstones wait until every replica is compacted past them", "partition/compact.go",
		"			all = min(all, at)", "			all = min(all, max(at, p.CleanedOffset()))",
		"partition", "TestRule20TombstoneWaitsForAllToCompact",
	},
	{
		20, "nothing undecided is compacted", "partition/compact.go",
		"s.NextOffset > stable,", "stable < 0,",
		"partition", "TestRule20NothingAboveTheLastStableOffset",
	},
	{
		20, "a marker that went leaves no transaction open", "partition/command.go",
		"s == nil || s.txnFirst >= decided", "s == nil || s.txnFirst >= 0",
		"partition", "TestRule20MarkerGoneBehindItsBatch",
	},
	{
		21, "Raft's own entries take no offset", "segment/publish.go",
		"			f.Payload = e.Data\n			f.Size", "			f.Payload = e.Data\n			f.NextOffset++\n			f.Size",
		"segment", "TestRule21OwnEntriesTakeNoOffset",
	},
	{
		21, "a term fits a leader epoch", "segment/append.go",
		"e.Term < term || e.Term > math.MaxInt32:", "e.Term < term:",
		"segment", "TestRule21TermsFitAnEpoch",
	},
	{
		21, "announcements are of a topic's ID", "cluster/leaders/table.go",
		"	s := t.shard(k)\n	s.mu.RLock()\n	l, ok := s.m[k]\n", "	s := t.shard(k)\n	s.mu.RLock()\n	l, ok := s.m[k]\n	for o, x := range s.m {\n		if !ok && o.Partition == k.Partition {\n			l, ok = x, true\n		}\n	}\n",
		"cluster/leaders", "TestRule21LeadersAreOfATopicID",
	},
	{
		21, "a broker that joins pulls who leads", "cluster/leaders/announce.go",
		"	for shard := uint64(0); shard < leaderShards; {\n", "	for shard := uint64(leaderShards); shard < leaderShards; {\n",
		"cluster/leaders", "TestRule21LeadersArePulled",
	},
}
