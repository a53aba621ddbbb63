package jobtest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/command/shared/job"
)

// InProcess simulates job.Jobs with functions instead of programs. Like systemd, it outlives the
// daemons of a test.
type InProcess struct {
	// Run runs a command line and returns its exit code. Ending ctx is the stop signal.
	Run func(ctx context.Context, argv []string, stdout, stderr io.Writer) int
	// Gate, if set, is called before each step.
	Gate func(id string, step int)
	// StartError, if set, can fail a start. If late is true, the job still starts when Late is called.
	StartError func(id string) (late bool, err error)

	mu   sync.Mutex
	jobs map[string]*inProcess
	late []func()
	wait sync.WaitGroup
}

type inProcess struct {
	job      job.Job
	report   job.Report
	begun    bool
	revoked  bool
	out, err bytes.Buffer
	stop     context.CancelFunc
	lost     bool
}

// Start does what job.Jobs.Start does.
func (p *InProcess) Start(_ context.Context, spec job.Job) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.jobs == nil {
		p.jobs = map[string]*inProcess{}
	}
	j := p.jobs[spec.ID]
	if j == nil {
		j = &inProcess{job: spec, report: job.Report{State: job.Gone, Why: job.NeverRan, Began: time.Now()}}
		p.jobs[spec.ID] = j
	}
	if j.begun {
		return nil
	}
	if p.StartError != nil {
		if late, err := p.StartError(spec.ID); err != nil {
			if late {
				p.late = append(p.late, func() { p.begin(j) })
			}
			return err
		}
	}
	p.begin(j)
	return nil
}

// Late starts the jobs whose start was reported as failed.
func (p *InProcess) Late() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, begin := range p.late {
		begin()
	}
	p.late = nil
}

// begin must be called with the lock held.
func (p *InProcess) begin(j *inProcess) {
	if j.begun || j.revoked {
		return
	}
	j.begun, j.report.State, j.report.Why = true, job.Running, ""
	var ctx context.Context
	ctx, j.stop = context.WithCancel(context.Background())
	p.wait.Go(func() { p.steps(ctx, j) })
}

// live is the output of a job, which is read while it is written.
type live struct {
	mu *sync.Mutex
	io.Writer
}

func (l live) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.Writer.Write(b)
}

func (p *InProcess) steps(ctx context.Context, j *inProcess) {
	code := 0
	for i, step := range j.job.Steps {
		if p.Gate != nil {
			p.Gate(j.job.ID, i+1)
		}
		if ctx.Err() != nil {
			code = 143
			break
		}
		p.mu.Lock()
		j.report.Step = i + 1
		p.mu.Unlock()
		code = p.runStep(ctx, j, step)
		if code != 0 {
			break
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !j.lost {
		j.report.State, j.report.Code, j.report.Ended = job.Exited, code, time.Now()
	}
}

// runStep makes up to three attempts, as job.sh does.
func (p *InProcess) runStep(ctx context.Context, j *inProcess, step job.Step) (code int) {
	for range 3 {
		var stderr strings.Builder
		code = p.Run(ctx, step.Argv, live{&p.mu, &j.out}, live{&p.mu, io.MultiWriter(&j.err, &stderr)})

		p.mu.Lock()
		repeats := step.RepeatOn != "" && !j.revoked && strings.HasSuffix(strings.TrimSpace(stderr.String()), step.RepeatOn)
		p.mu.Unlock()
		if code == 0 || !repeats || ctx.Err() != nil {
			break
		}
	}
	return code
}

// Status does what job.Jobs.Status does.
func (p *InProcess) Status(_ context.Context, id string) (job.Report, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if j := p.jobs[id]; j != nil {
		r := j.report
		if r.State == job.Running {
			r.Progress = job.Progress(j.job.Steps, r.Step, j.out.String())
		}
		return r, nil
	}
	return job.Report{State: job.Gone, Why: job.Missing}, nil
}

// Output does what job.Jobs.Output does.
func (p *InProcess) Output(id string) (stdout, stderr string, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if j := p.jobs[id]; j != nil {
		return j.out.String(), j.err.String(), nil
	}
	return "", "", errors.New("no such job")
}

// Revoke does what job.Jobs.Revoke does.
func (p *InProcess) Revoke(id string) (begun bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	j := p.jobs[id]
	if j == nil {
		return false, nil
	}
	j.revoked = true
	return j.begun, nil
}

// Stop does what job.Jobs.Stop does.
func (p *InProcess) Stop(_ context.Context, id string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if j := p.jobs[id]; j != nil && j.stop != nil {
		j.stop()
	}
	return nil
}

// Lose terminates a running job without an exit record, for the given reason.
func (p *InProcess) Lose(id string, why job.Why) {
	p.mu.Lock()
	defer p.mu.Unlock()
	j := p.jobs[id]
	if j == nil || j.report.State != job.Running {
		return
	}
	j.lost = true
	j.report.State, j.report.Why = job.Gone, why
	j.stop()
}

// LoseAll is Lose for every job.
func (p *InProcess) LoseAll(why job.Why) {
	p.mu.Lock()
	ids := slices.Collect(maps.Keys(p.jobs))
	p.mu.Unlock()
	for _, id := range ids {
		p.Lose(id, why)
	}
}

// Wait returns when no job runs any more.
func (p *InProcess) Wait() { p.wait.Wait() }

// Begun counts the jobs that have begun.
func (p *InProcess) Begun() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := 0
	for _, j := range p.jobs {
		if j.begun {
			n++
		}
	}
	return n
}
