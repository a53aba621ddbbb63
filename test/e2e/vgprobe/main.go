// Vgprobe runs one reader of VG metadata on a test host, and answers HTTP requests on the socket that its argument names.
//
//	/compare/VG        "equal", or "declined: " or "failed: " with the reason
//	/versions          the names of the VGs
//	/follow/VG?until=T the number of versions that it has read until a volume had the tag T
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/san/lvm"
	"virtlvm/internal/san/vgread"
)

// unlocked keeps reports from changing the leases that a test examines, and from waiting for a lock that it holds.
type unlocked struct{ run.Runner }

func (u unlocked) Run(ctx context.Context, cmd run.Cmd) (run.Result, error) {
	if !slices.Contains(cmd.Args, "--nolocking") {
		cmd.Args = append(cmd.Args, "--nolocking")
	}
	return u.Runner.Run(ctx, cmd)
}

func main() {
	began := time.Now()
	reader := vgread.New(vgread.Deps{
		LVM:    lvm.New(unlocked{run.NewExec(run.ExecOptions{OutDir: os.Getenv("RUNTIME_DIRECTORY")})}, "/sys"),
		ReadAt: vgread.Direct(""), Uptime: func() time.Duration { return time.Since(began) },
	})
	routes := http.NewServeMux()
	handle := func(pattern string, answer func(*http.Request) (string, error)) {
		routes.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			text, err := answer(r)
			if errors.Is(err, vgread.ErrUnusual) || errors.Is(err, vgread.ErrBusy) {
				text = "declined: " + err.Error()
			} else if err != nil {
				text = "failed: " + err.Error()
			}
			if _, err := io.WriteString(w, text); err != nil {
				log.Print(err)
			}
		})
	}
	handle("/compare/{vg}", func(r *http.Request) (string, error) { return "equal", reader.Compare(r.Context(), r.PathValue("vg")) })
	handle("/versions", func(r *http.Request) (string, error) {
		versions, err := reader.Versions(r.Context())
		return strings.Join(slices.Sorted(maps.Keys(versions)), " "), err
	})
	handle("/follow/{vg}", func(r *http.Request) (string, error) {
		return follow(r.Context(), reader, r.PathValue("vg"), r.FormValue("until"))
	})
	socket, err := net.Listen("unix", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal((&http.Server{Handler: routes, ReadHeaderTimeout: time.Minute}).Serve(socket))
}

// follow counts the versions that Read returns, and fails for one that goes back, or in which the volumes named *-race* have
// different tags.
func follow(ctx context.Context, reader *vgread.Reader, vg, until string) (string, error) {
	var sequence int64
	var versions int
	for wait.Sleep(ctx, 5*time.Millisecond) {
		m, err := reader.Read(ctx, vg)
		if errors.Is(err, vgread.ErrUnusual) || errors.Is(err, vgread.ErrBusy) {
			continue
		}
		if err != nil {
			return "", err
		}
		if m.Sequence < sequence {
			return "", fmt.Errorf("version %d follows %d", m.Sequence, sequence)
		}
		if m.Sequence > sequence {
			versions++
		}
		sequence = m.Sequence
		racers := slices.DeleteFunc(slices.Clone(m.Volumes), func(v model.Volume) bool { return !strings.Contains(v.LV, "-race") })
		if slices.ContainsFunc(racers, func(v model.Volume) bool { return !slices.Equal(v.Tags, racers[0].Tags) }) {
			return "", fmt.Errorf("version %d is half done: %v", sequence, racers)
		}
		if len(racers) > 0 && racers[0].HasTag(until) {
			return fmt.Sprint(versions), nil
		}
	}
	return "", ctx.Err()
}
