package server

import (
	"context"
	"sync"
	"time"

	"virtlvm/internal/api"
)

// MaxHeaderBytes limits the request line and headers to 8 KiB: net/http adds 4 KiB to this value.
const MaxHeaderBytes = 4 << 10

// Limits of one request. docs/api.md lists them.
const (
	maxBody         = 64 << 20 // fits a domain XML of 32 MiB in base64
	defaultLimit    = 100
	maxLimit        = 10000
	maxWaitSeconds  = 300
	headerTimeout   = 10 * time.Second
	peerReadTimeout = 5 * time.Minute
	writeTimeout    = 30 * time.Second
	idleTimeout     = time.Minute
	queueTimeout    = 10 * time.Second
	closeDelay      = 2 * time.Second // for a refused connection, and for readers at shutdown
)

// limits are the resources of one client socket. Sockets share none of them.
type limits struct {
	connections quota
	refusals    quota // excess connections that stay open briefly to receive their error
	streams     quota
	consoles    quota // of delegates; an upgraded connection no longer counts as one
	queries     queue
	readTimeout time.Duration // for a whole request
}

func newLimits(writable bool) *limits {
	scale, queries, readTimeout := 1, 4, headerTimeout
	if writable {
		scale, queries, readTimeout = 4, 8, time.Minute
	}
	return &limits{
		connections: quota{what: "connections", perUser: 32 * scale, total: 256 * scale},
		refusals:    quota{perUser: 32, total: 128},
		streams:     quota{what: "event streams", perUser: 8 * scale, total: 64 * scale},
		consoles:    quota{what: "consoles", perUser: 16, total: 256},
		queries:     queue{perUser: queries / 2, workers: make(chan struct{}, queries), users: map[uint32]*userQueue{}},
		readTimeout: readTimeout,
	}
}

// quota counts a resource per user and per socket.
type quota struct {
	what           string
	perUser, total int

	mu    sync.Mutex
	used  int
	users map[uint32]int
}

// acquire never waits. Root is exempt from the total, so that other users cannot lock it out.
func (q *quota) acquire(uid uint32) (release func(), err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.users[uid] >= q.perUser:
		return nil, busy("too many %s for uid %d: the limit on this socket is %d per user; close one and try again", q.what, uid, q.perUser)
	case q.used >= q.total && uid != 0:
		return nil, busy("too many %s: the limit on this socket is %d; try again later", q.what, q.total)
	case q.users == nil:
		q.users = map[uint32]int{}
	}
	q.used++
	q.users[uid]++
	return func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.used--
		if q.users[uid]--; q.users[uid] == 0 {
			delete(q.users, uid)
		}
	}, nil
}

// queue bounds concurrent queries. A query needs one of its user's slots before it may wait for
// a worker, so one user's backlog never stands in front of another user.
type queue struct {
	perUser int
	workers chan struct{}

	mu    sync.Mutex
	users map[uint32]*userQueue
}

type userQueue struct {
	slots   chan struct{}
	queries int // waiting or running
}

// run calls compute on a worker and then send. Sending occupies only the user's slot: a slow
// reader delays no other user, and cannot accumulate responses in memory.
func (q *queue) run(ctx context.Context, uid uint32, compute, send func()) error {
	ctx, cancel := context.WithTimeout(ctx, queueTimeout)
	defer cancel()
	user := q.count(uid, 1)
	defer q.count(uid, -1)
	select {
	case user.slots <- struct{}{}:
		defer func() { <-user.slots }()
	case <-ctx.Done():
		return busy("too many queries for uid %d: this socket runs %d at a time per user; try again later", uid, q.perUser)
	}
	if err := q.work(ctx, compute); err != nil {
		return err
	}
	send()
	return nil
}

func (q *queue) work(ctx context.Context, compute func()) error {
	select {
	case q.workers <- struct{}{}:
		defer func() { <-q.workers }()
		compute()
		return nil
	case <-ctx.Done():
		return busy("too many queries: this socket runs %d at a time; try again later", cap(q.workers))
	}
}

// count adjusts a user's number of queries and forgets users that have none.
func (q *queue) count(uid uint32, delta int) *userQueue {
	q.mu.Lock()
	defer q.mu.Unlock()
	user := q.users[uid]
	if user == nil {
		user = &userQueue{slots: make(chan struct{}, q.perUser)}
		q.users[uid] = user
	}
	if user.queries += delta; user.queries == 0 {
		delete(q.users, uid)
	}
	return user
}

func busy(format string, args ...any) error { return api.Errorf(api.KindBusy, format, args...) }
