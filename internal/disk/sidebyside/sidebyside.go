// Package sidebyside copies several disks at once, and reports their progress as that of one copy.
package sidebyside

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"virtlvm/internal/disk/qemuimg"
)

// Width is the usual number of disks that are copied at once. Each has up to 32 MiB in flight, behind which the renewal of a
// lease on the same LUN has to wait.
const Width = 4

// Task is the work for one disk.
type Task struct {
	Bytes int64 // its weight in the progress
	// Run may print percentages and announcements; see qemuimg.Report. Other output is dropped.
	Run func(ctx context.Context, progress io.Writer) error
}

// Run runs up to width tasks at once, and returns when none is running. The first failure stops the others, and is the result.
// A task that runs alone reports directly to progress.
func Run(ctx context.Context, progress io.Writer, width int, tasks []Task) error {
	if min(width, len(tasks)) <= 1 {
		return inSequence(ctx, progress, tasks)
	}

	total := &sum{out: progress}
	for _, task := range tasks {
		total.parts = append(total.parts, &part{sum: total, bytes: task.Bytes})
		total.bytes += task.Bytes
	}
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(width)
	for i, task := range tasks {
		group.Go(func() error {
			if err := running.Err(); err != nil {
				return err
			}
			if err := task.Run(running, total.parts[i]); err != nil {
				return err
			}
			total.parts[i].finish()
			return nil
		})
	}
	defer fmt.Fprintln(progress) // ends the percentages
	return group.Wait()
}

func inSequence(ctx context.Context, progress io.Writer, tasks []Task) error {
	for _, task := range tasks {
		if err := task.Run(ctx, progress); err != nil {
			return err
		}
	}
	return nil
}

// sum is the progress of all tasks. Its phase lists those of the running ones.
type sum struct {
	out   io.Writer
	bytes int64

	mu      sync.Mutex // also guards the parts
	parts   []*part
	phase   string // as last announced
	percent int    // as last reported
}

// part receives the output of one task.
type part struct {
	sum     *sum
	bytes   int64
	phase   string
	done    float64 // from 0 to 1
	pending string  // output whose end has yet to arrive
}

func (p *part) Write(data []byte) (int, error) {
	p.sum.mu.Lock()
	defer p.sum.mu.Unlock()
	text := p.pending + string(data)
	if phase, _ := qemuimg.Announced(text); phase != "" {
		p.phase = phase
	}
	p.done = max(p.done, qemuimg.Fraction(text))
	p.pending = text[strings.LastIndexAny(text, "\r\n")+1:]
	p.sum.report()
	return len(data), nil
}

func (p *part) finish() {
	p.sum.mu.Lock()
	defer p.sum.mu.Unlock()
	p.phase = ""
	p.done = 1
	p.sum.report()
}

// report prints only changes, because the daemon reads only the end of the output.
func (s *sum) report() {
	var phases []string
	var done float64
	for _, p := range s.parts {
		done += p.done * float64(p.bytes)
		if p.phase != "" {
			phases = append(phases, p.phase)
		}
	}
	phase := strings.Join(phases, ", ")
	percent := int(100 * done / float64(max(s.bytes, 1)))

	isNewPhase := phase != "" && phase != s.phase
	if isNewPhase {
		s.phase = phase
		fmt.Fprintln(s.out)
		qemuimg.Announce(s.out, phase, s.bytes)
	}
	if isNewPhase || percent != s.percent {
		s.percent = percent
		qemuimg.Report(s.out, float64(percent)/100)
	}
}
