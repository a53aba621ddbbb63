// Package backfill copies the data into the overlays with which a restored or imported guest has started at once.
//
// Steps:
//  1. The restore or import creates an overlay on a backup or on the files of another hypervisor, with model.TagRestoring.
//  2. Whichever host runs the guest verifies a backup, and then submits volume.flatten. It watches the source of an import
//     throughout, and halts the guest if that changes.
//  3. volume.flatten pulls and flushes the data, confirms such a source once more, and removes the tag.
//
// Commit point: the removal of the tag. Until then, the guest cannot migrate, and each start confirms the source of an import.
//
// After a crash: the tags are all the state, and the guest's writes are in the overlay, so step 2 is repeated wherever the guest
// runs next. A stopped guest is left alone, because an offline copy would keep it from starting.
package backfill

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/task"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/disk/foreign"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/libvirt/domain"
)

const (
	topic    = "backfill "
	poll     = 3 * time.Second
	idlePoll = 20 * time.Second
)

// Engine is the part of the engine that the service uses.
type Engine interface {
	CachedTagged(tag string) []model.Volume
	HoldsOf(id model.VolumeID) []model.Hold
	Free(ctx context.Context, w activation.Owner, v model.Volume, role model.Role) error
	Retag(ctx context.Context, w activation.Owner, v model.Volume, add, del []string) error
}

// Libvirt is the part of rpc.Virt that the service uses.
type Libvirt interface {
	SetPaused(ctx context.Context, uuid string, paused bool) error
	AbortBlockJob(ctx context.Context, uuid, target string) error
}

// Service fills the overlays of this host's guests. Only one goroutine may call Run.
type Service struct {
	*env.Env
	Health      *health.Board
	Engine      Engine
	Virt        Libvirt
	Guests      lookup.Guests
	Definitions func() ([]*domain.Domain, error)
	Local       lookup.Host
	Disks       guestdisk.Finder
	Files       *hostfile.FS
	RunDir      string
	Commands    func() *command.Manager
	// StoredBacking returns the backing image in the header of a volume.
	StoredBacking func(context.Context, model.Volume) (string, error)

	workers sync.WaitGroup
	turn    chan struct{} // guards the values in state; a channel, because a pass holds it across I/O
	state
}

// state is what one pass leaves to the next.
type state struct {
	guests  map[string]*progress // by UUID
	watches map[model.VolumeID]*watch
	idle    map[model.VolumeID]idleness
}

// idleness is the last finding about a volume that no guest uses here.
type idleness struct {
	problem *alarm.Problem
	until   time.Duration // uptime
}

// Run makes the copies until ctx ends.
func (s *Service) Run(ctx context.Context) {
	s.turn = make(chan struct{}, 1)
	defer s.workers.Wait()
	task.Repeat(func(ctx context.Context) time.Duration {
		s.pass(ctx)
		return poll
	}, nil)(ctx)
}

func (s *Service) lock()   { s.turn <- struct{}{} }
func (s *Service) unlock() { <-s.turn }

// pass starts the checks and copies that are possible.
func (s *Service) pass(ctx context.Context) {
	s.lock()
	defer s.unlock()
	next := state{guests: map[string]*progress{}, watches: map[model.VolumeID]*watch{}, idle: map[model.VolumeID]idleness{}}
	topics := map[string]bool{}
	for _, v := range s.Engine.CachedTagged(model.TagRestoring) {
		problem := s.watchSource(ctx, next, v) // also below an overlay that virsh has added
		if problem == nil && managedlv.CheckCurrent(v) == nil {
			problem = s.advance(ctx, next, v)
		}
		topics[topic+v.Name()] = true
		s.Health.Set(topic+v.Name(), problem)
	}
	for uuid, g := range s.guests {
		if g.busy { // a copy can hang for as long as its source does
			next.guests[uuid] = g
		}
	}
	s.state = next
	s.Health.ClearExcept(topic, topics)
}

// advance starts the copy into a volume if it is due, and returns what keeps it from ending.
func (s *Service) advance(ctx context.Context, next state, v model.Volume) *alarm.Problem {
	user, _ := s.Disks.UserOf(v) //nolint:errcheck // a busy guest is tried again by the next pass
	if user == nil {
		found := s.idle[v.ID]
		if s.Uptime() >= found.until {
			found = idleness{s.idleProblem(ctx, v), s.Uptime() + idlePoll}
		}
		next.idle[v.ID] = found
		return found.problem
	}

	g := cmp.Or(next.guests[user.UUID], s.guests[user.UUID], &progress{})
	next.guests[user.UUID] = g
	if !g.busy && s.Uptime() >= g.retryAt {
		s.startCopy(ctx, g, v)
	}
	if v.Importing() {
		return alarm.ImportFailed.If(g.failure, about(user.Guest, v))
	}
	return alarm.RestoreFailed.If(g.failure, about(user.Guest, v))
}

// idleProblem reports the volume of a guest of this host if no host uses it, so that its copy does not advance.
func (s *Service) idleProblem(ctx context.Context, v model.Volume) *alarm.Problem {
	defined, _ := s.Definitions() //nolint:errcheck // the monitor reports an unreadable definition
	for _, dom := range defined {
		uses := slices.ContainsFunc(dom.Disks, func(d domain.Disk) bool {
			at, _ := s.Disks.IsAt(d.Source, v.Name(), v.ID) //nolint:errcheck // the start reports an unresolved source
			return at
		})
		if !uses || s.Engine.Free(view.New(ctx), activation.Owner{}, v, model.RoleWritable) != nil {
			continue
		}
		switch {
		case !v.Importing():
			return alarm.RestoreIdle.Raise(about(dom.Name, v))
		case v.HasTag(model.TagSourceChanged):
			return sourceProblem(dom.Name, v, foreign.Check(ctx, s.Files, v)) // which then reads no file
		}
		return alarm.ImportIdle.Raise(about(dom.Name, v))
	}
	return nil
}

// sourceProblem returns the alarm for an error of foreign.Check, or nil.
func sourceProblem(guest string, v model.Volume, err error) *alarm.Problem {
	subject := about(guest, v)
	if !errors.Is(err, foreign.ErrChanged) {
		return alarm.ImportFailed.If(err, subject)
	}
	subject.Detail = api.OneLine(err.Error())
	subject.Remedy = foreign.Remedy
	return alarm.SourceChanged.Raise(subject)
}

func about(guest string, v model.Volume) alarm.About {
	return alarm.About{Guest: guest, Volume: v.Name(), Objects: []string{v.Name()}}
}
