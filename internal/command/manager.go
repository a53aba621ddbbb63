package command

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/operation"
	background "virtlvm/internal/base/task"
	"virtlvm/internal/base/view"
	"virtlvm/internal/journal"
)

// Journal is what the commands need of the database.
type Journal interface {
	AddEntry(context.Context, journal.Entry) (added journal.Entry, existed bool, err error)
	Change(ctx context.Context, id int64, fn func(*journal.Entry) error) (journal.Entry, error)
	Interrupt(ctx context.Context, why string) (int64, error)
	AddQueries(context.Context, []journal.Query) error

	Entry(ctx context.Context, id int64) (journal.Entry, error)
	EntryOf(ctx context.Context, origin string, sequence int64) (e journal.Entry, found bool, err error)
	EntryByKey(ctx context.Context, key string) (e journal.Entry, found bool, err error)
	Tasks(context.Context) ([]journal.Task, error)
	QueueHead(context.Context, journal.Entry) (journal.Task, error)
	Disconnectable(context.Context) ([]journal.Entry, error)
	Age(context.Context) (time.Duration, error)
	LastSequence(ctx context.Context, origin string) (int64, error)
	Command(ctx context.Context, id int64) (api.Command, error)
	Commands(context.Context, api.CommandFilter) ([]api.Command, error)
}

// Hosts tells whether another host is dead for good.
type Hosts interface {
	// Generation is the host's in its lockspaces now; "" where it is not known.
	Generation(ctx context.Context, host string) string
	// Dead reports whether the host is dead and has not come back since it had that
	// generation; "": whether it is certainly off. A host that only cannot be reached is not.
	Dead(ctx context.Context, host, generation string) bool
}

// Options are what a Manager is given.
type Options struct {
	Journal Journal
	Peers   api.Caller
	Hosts   Hosts
	Kinds   map[string]Kind
	Holds   Holds
	Host    string // this host's name
	BootID  string
	Log     *slog.Logger
	Now     func() time.Time
	After   func(time.Duration) <-chan time.Time // default time.After
	// Permit refuses a request that the grants of a delegate do not allow.
	Permit func(ctx context.Context, delegate api.Delegate, kind string, args json.RawMessage) error
	// Crashes describes the guests that have crashed during a command that ends on this host. It may be nil.
	Crashes func(context.Context, Command) []api.Warning
	// Reserve precedes the first journal write for a command of a type, and can make room for it. It may be nil.
	Reserve func(ctx context.Context, kind string)
	// AwaitJob reports whether the job of the command with a key has ended before ctx does. It may be nil.
	AwaitJob func(ctx context.Context, key string) bool
	// Interval is how often an origin asks for its open commands.
	Interval time.Duration
}

// Pace of things.
const (
	maxAttempts   = 30               // to find out what became of a command
	adoptAttempts = 10               // to look at a backend after a restart, before it counts as interrupted
	beginWithin   = 10 * time.Minute // a command that was not begun by then is not begun at all
	longestPause  = time.Hour        // between two attempts
	lookPause     = time.Second      // between two looks at a backend; more at one that has run for long
	longestLook   = 5 * time.Second
	lookTimeout   = 30 * time.Second // of one look
	askTimeout    = 20 * time.Second // of one question to another host
	acceptTimeout = time.Minute      // of a request: it may look at all hosts before it accepts
	deafFor       = 5 * time.Second  // a host that could not be reached is not called again so soon
	tellPause     = time.Minute      // between two tries to hand over an answer, growing
	longestTell   = 15 * time.Minute
	parallel      = 8 // looks, and questions to other hosts, at the same time
)

// Manager keeps the commands of one host, as their origin and as their executor. Safe for
// concurrent use.
type Manager struct {
	Options

	// unplanned contains the keys of other hosts' commands whose planning has failed for now, and that are known not to have run.
	unplanned sync.Map

	submissions keyLocks
	previews    previews
	batches     view.Pool // of the previews that other hosts request
	wake        chan struct{}
	looks, asks chan struct{}      // places for those that do so now
	watch       chan time.Duration // look after the origins, with this patience

	mu               sync.Mutex
	running          bool
	next             time.Time // when Run wakes up by itself
	tasks            map[int64]*task
	progress         map[int64]*tracker
	sequence         int64                // the last one given out
	unreachableSince map[string]time.Time // hosts that could not be reached, and when
	origins          map[string]*contact
	notices          map[string][]int64 // to be sent, by host; present while a sender runs
	entered          map[string]bool    // commands whose turn somebody has, by key
	ended            chan struct{}      // closed and replaced whenever a command ends
	work             sync.WaitGroup
}

// task is a command that has to be looked after.
type task struct {
	operation operation.ID // of the command's plan and of all its work here

	due   time.Time
	busy  bool
	again bool   // hinted at while busy
	peer  string // the host at the other end
	frail bool   // shall be cancelled when its origin is lost
	tries int    // in a row, of what is not counted in the journal
	said  string // the last remark
	told  bool   // its backend was asked to end
	// When its origin has last said that it waits for what becomes of it here, see api.PeerCommand.
	awaited time.Time
	carried carried // until the command starts
	setback setback // the first, unless the command has got past it
	// position is zero until the command has looked at its queue.
	position queuePosition
	// causeOfChildren is that of its sub-commands, once it has looked for any.
	causeOfChildren string
	// jobEnded is set when AwaitJob has reported that.
	jobEnded atomic.Bool
}

// New makes a manager. Resume must be called before anything else.
func New(o Options) *Manager {
	if o.After == nil {
		o.After = time.After
	}
	o.Journal = gentle{o.Journal, make(chan struct{}, 1)}
	return &Manager{
		ended:   make(chan struct{}),
		Options: o, wake: make(chan struct{}, 1), looks: make(chan struct{}, parallel), asks: make(chan struct{}, parallel), watch: make(chan time.Duration, 1),
		tasks: map[int64]*task{}, progress: map[int64]*tracker{}, unreachableSince: map[string]time.Time{},
		origins: map[string]*contact{}, notices: map[string][]int64{}, entered: map[string]bool{},
	}
}

// gentle is a journal that one command at a time writes into: the writes of thousands that are
// taken up again must not stand before that of a hook, which waits for one at the most.
type gentle struct {
	Journal
	place chan struct{}
}

func (j gentle) AddEntry(ctx context.Context, e journal.Entry) (journal.Entry, bool, error) {
	leave, err := turn(ctx, j.place)
	if err != nil {
		return e, false, err
	}
	defer leave()
	return j.Journal.AddEntry(ctx, e)
}

func (j gentle) Change(ctx context.Context, id int64, fn func(*journal.Entry) error) (journal.Entry, error) {
	leave, err := turn(ctx, j.place)
	if err != nil {
		return journal.Entry{}, err
	}
	defer leave()
	return j.Journal.Change(ctx, id, fn)
}

// Resume takes up what an earlier daemon left: what ran inside of it is interrupted, what
// had a backend dangles. It only writes; Run looks. Where the journal cannot be used Run
// tries again.
func (m *Manager) Resume(ctx context.Context) error {
	n, err := m.Journal.Interrupt(ctx, "virtlvmd was restarted")
	if err != nil {
		return err
	}
	last, err := m.Journal.LastSequence(ctx, m.Host)
	if err != nil {
		return err
	}
	all, err := m.Journal.Tasks(ctx)
	if err != nil {
		return err
	}
	if len(all) > 0 {
		m.Log.Info("resumed commands", "open", len(all), "were_running", n)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sequence = max(m.sequence, last)
	for _, t := range all {
		if m.tasks[t.ID] == nil {
			m.tasks[t.ID] = &task{due: m.Now().Add(m.early(t.Next)), peer: t.Peer, frail: t.Disconnect && t.Side == model.SideExecutor}
		}
	}
	m.running = true
	return nil
}

// Run looks after the commands until ctx ends, and returns when nothing of it runs any more.
func (m *Manager) Run(ctx context.Context) {
	defer m.work.Wait()
	m.work.Go(func() { m.watchOrigins(ctx) })
	m.work.Go(func() { m.watchHolds(ctx) })
	for {
		if !m.resumed() {
			if err := m.Resume(ctx); err != nil {
				m.Log.Error("cannot read the commands; will retry", "err", err)
			}
		}
		pause := m.launch(ctx)
		select {
		case <-ctx.Done():
			return
		case <-m.wake:
		case <-m.After(pause):
		}
	}
}

func (m *Manager) resumed() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.running
}

// launch begins what is due and says when the next thing is.
func (m *Manager) launch(ctx context.Context) time.Duration {
	const resume = 5 * time.Second
	defer background.Begin(ctx)()
	m.mu.Lock()
	defer m.mu.Unlock()
	if ctx.Err() != nil || !m.running {
		m.next = m.Now().Add(resume)
		return resume
	}
	now := m.Now()
	next := m.Interval
	defer func() { m.next = now.Add(next) }()
	for id, t := range m.tasks {
		if t.busy {
			continue
		}
		if wait := t.due.Sub(now); wait > 0 {
			next = min(next, wait)
			continue
		}
		t.busy = true
		t.again = false
		m.work.Go(func() { m.attend(ctx, id) })
	}
	return next
}

// attend does the next thing for one command.
func (m *Manager) attend(ctx context.Context, id int64) {
	pause, keep := m.step(ctx, id)
	m.mu.Lock()
	defer m.mu.Unlock()
	t := m.tasks[id]
	switch {
	case t == nil:
	case !keep && !t.again:
		delete(m.tasks, id)
		delete(m.progress, id)
	default:
		t.busy = false
		t.due = m.Now().Add(pause)
		if t.again {
			t.due = m.Now()
		}
		if t.due.Before(m.next) {
			m.poke()
		}
	}
}

// step: keep is false once nothing remains to be done for the command.
func (m *Manager) step(ctx context.Context, id int64) (pause time.Duration, keep bool) {
	e, err := m.Journal.Entry(ctx, id)
	if err != nil {
		// A journal that was begun anew knows nothing of it.
		return lookPause, api.KindOf(err) != api.KindNotFound
	}
	ctx = m.recordWarnings(ctx, e)
	switch {
	case e.State.Final() && e.Acknowledged:
		return 0, false
	case e.State.Final():
		return m.acknowledge(ctx, e)
	case e.State == model.StateReconciling: // the journal could not take what came of it
		m.tryMove(ctx, e, model.StateReconcileRetry, "the result of the attempt was not recorded", nil)
		return lookPause, true
	case e.Side == model.SideOrigin:
		return m.pollExecutor(ctx, e)
	}
	return m.execute(ctx, e)
}

// adopt looks after a command from now on.
func (m *Manager) adopt(e journal.Entry) { m.adoptWith(e, carried{}) }

// adoptWith is adopt for a command that was planned just now, with what its plan has read.
func (m *Manager) adoptWith(e journal.Entry, planned carried) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.tasks[e.ID] == nil {
		m.tasks[e.ID] = &task{
			due: m.Now(), carried: planned, peer: other(e), frail: e.OnDisconnect == model.DisconnectCancel && e.Side == model.SideExecutor,
			operation: cmp.Or(planned.operation, operation.New()),
		}
	}
	m.poke()
}

// carried is what a command takes from its plan to its start, in memory only.
type carried struct {
	view         *view.View
	confidential map[string]string
	operation    operation.ID
}

func carriedBy(ctx context.Context) carried {
	return carried{view.Of(ctx), confidentialOf(ctx), operation.Of(ctx)}
}

// operationOf returns the operation within which a command waits only once for a silent host.
func (m *Manager) operationOf(id int64) operation.ID {
	m.mu.Lock()
	defer m.mu.Unlock()
	if t := m.tasks[id]; t != nil {
		return t.operation
	}
	return ""
}

// takeCarried adds to a context what a command has carried from its plan, once.
func (m *Manager) takeCarried(ctx context.Context, id int64) context.Context {
	m.mu.Lock()
	defer m.mu.Unlock()
	var c carried
	if t := m.tasks[id]; t != nil {
		c = t.carried
		t.carried = carried{}
	}
	return WithConfidential(view.With(ctx, c.view), c.confidential)
}

// hint makes a command due at once.
func (m *Manager) hint(id int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if t := m.tasks[id]; t != nil {
		t.due = m.Now()
		t.again = t.busy
	}
	m.poke()
}

// HintHost says that another host can be reached, or may have something to tell: its
// commands are asked for at once.
func (m *Manager) HintHost(host string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.unreachableSince, host)
	for _, t := range m.tasks {
		if t.peer == host {
			t.due = m.Now()
			t.again = t.busy
			t.tries = 0
		}
	}
	m.poke()
}

// HintAll is HintHost for every other host: the network has changed.
func (m *Manager) HintAll() {
	m.mu.Lock()
	hosts := map[string]bool{}
	for _, t := range m.tasks {
		if t.peer != "" {
			hosts[t.peer] = true
		}
	}
	m.mu.Unlock()
	for host := range hosts {
		m.HintHost(host)
	}
}

func (m *Manager) poke() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// other is the host at the other end of a command; "" for one of this host alone.
func other(e journal.Entry) string {
	switch e.Side {
	case model.SideOrigin:
		return e.Executor
	case model.SideExecutor:
		return e.Origin
	}
	return ""
}

// nextSequence gives out the number of a request: never twice, not even after the journal was
// lost, unless the clock goes back; and small enough for every reader of JSON.
func (m *Manager) nextSequence() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sequence = max(m.sequence+1, m.Now().UnixMicro())
	return m.sequence
}

// turn waits for one of a few places, so that many commands do not look all at once.
func turn(ctx context.Context, places chan struct{}) (leave func(), err error) {
	select {
	case places <- struct{}{}:
		return func() { <-places }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (m *Manager) reserve(ctx context.Context, kind string) {
	if m.Reserve != nil {
		m.Reserve(ctx, kind)
	}
}
