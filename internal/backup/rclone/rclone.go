// Package rclone accesses a remote through the rclone program.
package rclone

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
)

// Remote is a directory that rclone can reach.
type Remote struct {
	Path      string `json:"path"`                // a result of Config.Clean
	Config    string `json:"config"`              // path of the configuration
	Bandwidth int64  `json:"bandwidth,omitempty"` // MiB/s
	// Versions also shows what a versioned bucket has below delete markers and newer versions. It allows no write.
	Versions bool `json:"versions,omitempty"`
	// Root is that of hostfile.FS.
	Root string `json:"-"`
}

// File is a file, or a version of one.
type File struct {
	Path string // in the Remote; see Name
	Size int64
}

// versionSuffix is what rclone adds to the name of a version that is not the current one.
var versionSuffix = regexp.MustCompile(`-v\d{4}-\d\d-\d\d-\d{6}-\d{3}`)

// Name returns the file's name without its directory and version, and a key that sorts the oldest version first.
func (f File) Name() (name, version string) {
	name = path.Base(f.Path)
	return versionSuffix.ReplaceAllString(name, ""), cmp.Or(versionSuffix.FindString(name), "current")
}

// Current reports whether the file was neither replaced nor deleted.
func (f File) Current() bool { return !versionSuffix.MatchString(path.Base(f.Path)) }

func (r Remote) join(dir string) string {
	if strings.HasSuffix(r.Path, ":") {
		return r.Path + dir
	}
	return path.Join(r.Path, dir)
}

func (r Remote) command(ctx context.Context, dir string, args ...string) (*exec.Cmd, *messages) {
	args = append(args,
		"--config="+r.Config, "--ask-password=false", "--log-format=", "--stats=0", "--contimeout=15s", "--retries=1", "--low-level-retries=5",
		"--use-server-modtime",
		"--s3-upload-cutoff=0", // only then does each request have the Content-MD5 that Object Lock requires
		"--s3-no-head-object",  // some servers answer HEAD for a directory, which rclone then takes for a file
		"--s3-no-check-bucket", // the check creates a missing bucket, without Object Lock, and needs the right to do so
	)
	if r.Versions {
		args = append(args, "--s3-versions", "--b2-versions")
	}
	if r.Bandwidth > 0 {
		args = append(args, fmt.Sprintf("--bwlimit=%dM", r.Bandwidth))
	}
	cmd, log := exec.CommandContext(ctx, "rclone", append(args, "--", r.join(dir))...), &messages{}
	cmd.Dir, cmd.Stderr, cmd.WaitDelay, cmd.SysProcAttr = "/", log, time.Second, &syscall.SysProcAttr{Chroot: r.Root}
	cmd.Env = slices.DeleteFunc(os.Environ(), selectsJournal)
	return cmd, log
}

func (r Remote) failure(ctx context.Context, verb, name, logged string, err error) error {
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return api.Errorf(api.KindUnsupported, "cannot %s %s: rclone is not installed; install the package rclone on all hosts", verb, r.Path)
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return refuse("cannot %s %s: the remote does not respond; check its server and the network", verb, r.Path)
	}
	return cmp.Or(ctx.Err(), refuse("cannot %s %s: %s%s", verb, r.join(name), cmp.Or(logged, err.Error()), remedyFor(logged)))
}

// remedyFor returns what follows the usual errors of S3, or "".
func remedyFor(logged string) string {
	switch {
	case strings.Contains(logged, "NoSuchBucket"):
		return "; correct the name of the bucket, or create it with Object Lock"
	case strings.Contains(logged, "AccessDenied"):
		return "; let the credentials list the bucket, and read, write and delete its objects"
	}
	return ""
}

// Dirs lists the subdirectories of a directory, which need not exist.
func (r Remote) Dirs(ctx context.Context, dir string) ([]File, error) {
	return r.list(ctx, dir, "--dirs-only")
}

// Files lists all files below a directory, which need not exist.
func (r Remote) Files(ctx context.Context, dir string) ([]File, error) {
	return r.list(ctx, dir, "--files-only", "--recursive", "--fast-list")
}

func (r Remote) list(ctx context.Context, dir string, options ...string) (all []File, _ error) {
	const exitNoDirectory = 3
	cmd, log := r.command(ctx, dir, append([]string{"lsjson", "--no-mimetype", "--no-modtime"}, options...)...)
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == exitNoDirectory {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(out, &all)
	}
	if err != nil {
		return nil, r.failure(ctx, "list", dir, log.last(), err)
	}
	for i := range all {
		all[i].Path = path.Join(dir, all[i].Path)
	}
	return all, nil
}

// Flush makes what was written to a file system of this host durable, which rclone does not.
func (r Remote) Flush() error {
	config, err := ReadConfig(r.Config)
	if err != nil {
		return err
	}
	for _, local := range config.LocalPaths(r.Path) {
		if err := flushFilesystem(r.Root + local); err != nil {
			return err
		}
	}
	return nil
}

func flushFilesystem(local string) error {
	dir, err := os.Open(local)
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := unix.Syncfs(int(dir.Fd())); err != nil {
		return fmt.Errorf("cannot flush %s: %w", local, err)
	}
	return nil
}
