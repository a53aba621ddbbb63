package job

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/base/run"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/disk/tempdir"
)

// Options configure New.
type Options struct {
	// Dir contains the job directories and must persist across reboots. It is created if necessary.
	Dir    string
	BootID string
	// Path lists directories to search for programs before the standard ones.
	Path []string
	// Env is added to the environment of jobs.
	Env []string
	// TempDir is where this process finds the temporary directory of jobs. If it is set, Collect removes what killed steps left there.
	TempDir string
	Units   Units
	Now     func() time.Time
}

// Jobs starts and inspects jobs. All state is on disk, so another process with the same options sees
// the same jobs. It is safe for concurrent use on different jobs.
type Jobs struct {
	o Options
	// self is the path of the executable at startup. After an upgrade it names the new binary.
	self string
}

// New returns a Jobs without creating any files.
func New(o Options) *Jobs {
	self, _ := os.Executable() //nolint:errcheck // on failure, lookPath uses the search path
	return &Jobs{o, self}
}

func (j *Jobs) directory(id string) (directory, error) {
	if err := checkID(id); err != nil {
		return "", err
	}
	return directory(filepath.Join(j.o.Dir, id)), nil
}

// Start starts a job unless it has already started. It is safe to retry after a crash: a job never runs
// twice. After an error the job may still run; call Status.
func (j *Jobs) Start(ctx context.Context, job Job) error {
	d, err := j.directory(job.ID)
	if err != nil {
		return err
	}
	found, err := j.find(commandLines(job.Steps))
	if err != nil {
		return fmt.Errorf("cannot start job %s: %w", job.ID, err)
	}
	if err := os.MkdirAll(j.o.Dir, 0o700); err != nil {
		return fmt.Errorf("cannot start job %s: %w", job.ID, err)
	}
	r := record{BootID: j.o.BootID, Created: j.o.Now(), Steps: commandLines(job.Steps), Phases: job.Steps}
	if err := d.create(r, found); err != nil {
		return fmt.Errorf("cannot start job %s: %w", job.ID, err)
	}
	begun, err := d.begun()
	if err != nil || begun {
		return err
	}
	// Under SELinux, a service that begins as a shell is an init script. Its virsh would be confined, and unable to write
	// the job's output.
	err = j.o.Units.Start(ctx, Unit{
		Name: UnitName(job.ID), Description: job.Description, Argv: []string{"/usr/bin/env", "/bin/sh", d.path("job.sh")},
		Env: j.env(),
	})
	if err != nil {
		return fmt.Errorf("cannot start job %s: %w", job.ID, err)
	}
	return nil
}

// path returns the program search path.
func (j *Jobs) path() []string {
	return slices.Concat(j.o.Path, []string{"/usr/sbin", "/usr/bin", "/sbin", "/bin"})
}

func (j *Jobs) env() []string {
	return append([]string{"LC_ALL=C", "HOME=/root", "PATH=" + strings.Join(j.path(), ":")}, j.o.Env...)
}

// find resolves programs to paths, so that the shell cannot mistake one for a builtin and a missing
// program is reported before the job starts.
func (j *Jobs) find(steps [][]string) ([][]string, error) {
	if err := checkSteps(steps); err != nil {
		return nil, err
	}
	found := make([][]string, 0, len(steps))
	for _, argv := range steps {
		program, err := j.lookPath(argv[0])
		if err != nil {
			return nil, &run.NotFoundError{Name: argv[0], Err: err}
		}
		found = append(found, slices.Concat([]string{program}, argv[1:]))
	}
	return found, nil
}

func (j *Jobs) lookPath(name string) (string, error) {
	if name == Self && isExecutable(j.self) {
		return j.self, nil
	}
	for _, dir := range j.path() {
		if path := filepath.Join(dir, name); isExecutable(path) {
			return path, nil
		}
	}
	return "", fmt.Errorf("not installed in %s", strings.Join(j.path(), ", "))
}

func isExecutable(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular() && info.Mode().Perm()&0o111 != 0
}

// Status returns the status of a job. An error means that the status is unknown, never that the job is
// gone.
func (j *Jobs) Status(ctx context.Context, id string) (Report, error) {
	d, err := j.directory(id)
	if err != nil {
		return Report{}, err
	}
	job, err := d.read()
	var r Report
	if errors.Is(err, fs.ErrNotExist) {
		r, err = j.lookAtUnit(ctx, id, Report{State: Gone, Why: Missing})
	} else if err == nil {
		r, err = j.look(ctx, id, d, job)
	}
	if err != nil {
		return Report{}, fmt.Errorf("cannot determine the state of job %s: %w", id, err)
	}
	r.Began, r.Step = job.Created, d.step()
	if r.State == Running {
		out, _ := d.tail("out") //nolint:errcheck // without it, the step shows no progress
		r.Progress = Progress(job.Phases, r.Step, out)
	}
	return r, nil
}

func (j *Jobs) look(ctx context.Context, id string, d directory, job record) (Report, error) {
	if r, found, err := recorded(d); found || err != nil {
		return r, err
	}
	if locked, err := d.locked(); err != nil || locked {
		return Report{State: Running}, err
	}
	gone := Report{State: Gone, Why: Lost}
	begun, err := d.begun()
	switch {
	case err != nil:
		return Report{}, err
	case !begun:
		gone.Why = NeverRan
	case job.BootID != j.o.BootID:
		gone.Why = Rebooted
	}
	r, err := j.lookAtUnit(ctx, id, gone)
	// The job may have finished meanwhile, and its own record is more precise.
	if r, found, recErr := recorded(d); found || recErr != nil {
		return r, recErr
	}
	return r, err
}

func recorded(d directory) (Report, bool, error) {
	code, at, found, err := d.end()
	return Report{State: Exited, Code: code, Ended: at}, found, err
}

// lookAtUnit queries systemd for a job without an exit record. It returns gone if the unit is not
// loaded.
func (j *Jobs) lookAtUnit(ctx context.Context, id string, gone Report) (Report, error) {
	u, err := j.o.Units.State(ctx, UnitName(id))
	switch {
	case err != nil:
		return Report{}, err
	case u.Running:
		return Report{State: Running}, nil
	case !u.Loaded:
		return gone, nil
	}
	return Report{State: Exited, Code: u.Code, Ended: u.Ended, Note: u.note(gone.Why != NeverRan)}, nil
}

// note describes a job that exited without writing a record.
func (u UnitState) note(begun bool) string {
	switch {
	case !begun:
		return fmt.Sprintf("failed to start (%s, exit code %d)", u.Result, u.Code)
	case u.Signal != 0:
		return fmt.Sprintf("killed by signal %s (%s)", u.Signal, u.Result)
	}
	return fmt.Sprintf("terminated without an exit record (%s, exit code %d)", u.Result, u.Code)
}

// Output is the end of what a job has written to standard output and error.
func (j *Jobs) Output(id string) (stdout, stderr string, err error) {
	d, err := j.directory(id)
	if err != nil {
		return "", "", err
	}
	if stdout, err = d.tail("out"); err != nil {
		return "", "", fmt.Errorf("cannot read the output of job %s: %w", id, err)
	}
	if stderr, err = d.tail("err"); err != nil {
		return "", "", fmt.Errorf("cannot read the output of job %s: %w", id, err)
	}
	return stdout, stderr, nil
}

// Await returns true shortly after a job has written its exit record. It returns false when ctx ends, and at once if there
// is no such job.
func (j *Jobs) Await(ctx context.Context, id string) bool {
	d, err := j.directory(id)
	if err != nil {
		return false
	}
	if _, err := os.Stat(d.path(".")); err != nil {
		return false
	}
	for wait.Sleep(ctx, 20*time.Millisecond) {
		if _, err := os.Stat(d.path("end")); err == nil {
			return true
		}
	}
	return false
}

// Stop sends SIGTERM to all processes of a job, without waiting for them; poll with Status. Work that a step has asked of another
// daemon, such as libvirt or lvmpolld, continues unless the step or its command ends it.
func (j *Jobs) Stop(ctx context.Context, id string) error {
	if _, err := j.directory(id); err != nil {
		return err
	}
	if err := j.o.Units.Stop(ctx, UnitName(id)); err != nil {
		return fmt.Errorf("cannot stop job %s: %w", id, err)
	}
	return nil
}

// Revoke prevents a job from starting, even if systemd has already received the request. If begun is
// true, it is too late for that, but no step is repeated any more; call Status again.
func (j *Jobs) Revoke(id string) (begun bool, err error) {
	d, err := j.directory(id)
	if err != nil {
		return false, err
	}
	if err := os.Remove(d.path("repeat")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("cannot revoke job %s: %w", id, err)
	}
	err = os.Rename(d.path("ready"), d.path("revoked"))
	if errors.Is(err, fs.ErrNotExist) {
		if _, err := d.read(); errors.Is(err, fs.ErrNotExist) {
			return false, nil // the job's script does not exist
		}
		return d.begun()
	}
	if err != nil {
		return false, fmt.Errorf("cannot revoke job %s: %w", id, err)
	}
	return false, nil
}

// Collect removes a finished job after its result has been journalled. It fails for a running job.
func (j *Jobs) Collect(ctx context.Context, id string) error {
	d, err := j.directory(id)
	if err != nil {
		return err
	}
	r, err := j.Status(ctx, id)
	if err != nil {
		return err
	}
	if r.State == Running {
		return fmt.Errorf("cannot remove job %s: it is still running", id)
	}
	if err := j.o.Units.Forget(ctx, UnitName(id)); err != nil {
		return fmt.Errorf("cannot remove job %s: %w", id, err)
	}
	if j.o.TempDir != "" {
		tolerate.Log(ctx, "remove the temporary directories of killed jobs", tempdir.Sweep(j.o.TempDir, os.Geteuid()))
	}
	// Remove job.json and the lock last. Without the former the job appears never to have run, and
	// without the latter a job that has no exit record cannot be inspected.
	for _, name := range []string{"ready", "revoked", "step", "out", "err", "end.new", "end", "job.sh"} {
		if err := os.Remove(d.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("cannot remove job %s: %w", id, err)
		}
	}
	if err := os.RemoveAll(string(d)); err != nil {
		return fmt.Errorf("cannot remove job %s: %w", id, err)
	}
	return nil
}

// List names the jobs that have a directory.
func (j *Jobs) List() ([]string, error) {
	entries, err := os.ReadDir(j.o.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot list the jobs: %w", err)
	}
	var ids []string
	for _, e := range entries {
		if e.IsDir() && checkID(e.Name()) == nil {
			ids = append(ids, e.Name())
		}
	}
	return ids, nil
}
