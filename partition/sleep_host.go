package partition

import "time"

// Sleeper may be implemented by a StateMachine and by Shares.
type Sleeper interface {
	// MaySleep is called on an idle leader, without any lock of the partition. If it returns false, the partition stays
	// awake and asks again later.
	MaySleep() bool
}

// Shrinker may be implemented by a StateMachine and by Shares.
type Shrinker interface {
	// Shrink releases spare memory. It is called on every replica when the replica falls asleep.
	Shrink()
}

// SleepHost is the broker of a replica that may sleep. Except for Create, its methods must not block.
type SleepHost interface {
	// SleepAfter returns how long a leader must be idle before it sleeps. 0 means never.
	SleepAfter() time.Duration
	// MaySleep reports whether a group with these voters may fall asleep now.
	MaySleep(voters []Replica) bool
	// Alive reports whether the broker of another replica is alive and able to replicate.
	Alive(r Replica) bool
	// Failed reports whether another replica of the sleeping group is known to have failed.
	Failed(r Replica) bool
	// Wake asks the host to call Start soon, and then to start an election.
	Wake()
	// Confirm queues a question for the other voters' terms. The channel receives nil if a majority of the voters,
	// counting this replica, is in no later term than at.Term (rule L2). Otherwise it receives an error.
	Confirm(at *SleepPoint) <-chan error
	// SendQuestions sends the questions that Confirm has queued for any replica, in one request to each broker.
	SendQuestions()
	// Create calls build, which writes the first files of the replica. On success the directory is durable and
	// complete. After a failure or a crash it is absent.
	Create(build func() error) error

	// Slept, Started and Resumed are called in order. Slept reports that the replica has fallen asleep, and Started
	// that it runs Raft again. Resumed reports that a stand-in has won the election.
	Slept(at *SleepPoint)
	Started()
	Resumed(p *Partition, epoch int32)
	// Stopped reports that the replica has failed (see Partition.Err).
	Stopped()
}
