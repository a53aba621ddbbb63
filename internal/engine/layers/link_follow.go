package layers

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/batch"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

const topicLinks = "links of "

// backingImages maps each top image of a guest to its backing image, or to "".
type backingImages map[string]string

func backingOf(d *domain.Domain) backingImages {
	all := backingImages{}
	for _, disk := range d.Disks {
		if disk.Job.Type == "commit" { // which also changes the backing image, but flushes its base
			continue
		}
		all[disk.Source.String()] = ""
		if len(disk.Backing) > 0 {
			all[disk.Source.String()] = disk.Backing[0].String()
		}
	}
	return all
}

// pulled reports whether a top image has lost its backing image since the last flush. If not, it remembers the present ones.
func (li *Links) pulled(d *domain.Domain) bool {
	now := backingOf(d)
	li.mu.Lock()
	defer li.mu.Unlock()
	for top, before := range li.flushed[d.UUID] {
		if below, present := now[top]; present && below != before {
			return true
		}
	}
	if li.flushed == nil {
		li.flushed = map[string]backingImages{}
	}
	li.flushed[d.UUID] = now
	return false
}

// topImage is a disk of a running guest with its volume.
type topImage struct {
	disk   domain.Disk
	volume model.Volume
}

// topImages returns the disks that can have a link. It omits those that are shared for a migration.
func (li *Links) topImages(d *domain.Domain) (all []topImage) {
	for _, disk := range d.Disks {
		if !guarded(disk) || disk.Source.Format != storage.Qcow2 {
			continue
		}
		ref, isLV, err := li.Resolver.Disks.Resolver.Resolve(disk.Source)
		if err != nil || !isLV { // adoption reports an unresolved source
			continue
		}
		for _, h := range li.Holds.HoldsBy(d.UUID) {
			v := h.Target()
			if h.Phase == model.PhaseHeld && ref.Matches(v.VG, v.LV, v.ID.DMUUID()) && li.taggable(v) {
				all = append(all, topImage{disk, v})
			}
		}
	}
	return all
}

// Due reports whether a guest that has just been adopted needs FollowLinks. It runs no program.
func (li *Links) Due(d *domain.Domain) bool {
	if li.pulled(d) {
		return true
	}
	for _, top := range li.topImages(d) {
		v, listed := li.Resolver.Catalog.LastListed(top.volume)
		if listed && !v.Retired() && !li.current(li.NewScanner(), d.UUID, v, top.disk.Backing) {
			return true
		}
	}
	li.Health.Set(topicLinks+d.UUID, nil)
	return false
}

// Pass forgets the guests that have stopped, and starts the repairs of definitions.
func (li *Links) Pass(ctx context.Context, workers *env.Workers, guests map[string]running.Guest) {
	topics := map[string]bool{}
	for uuid := range guests {
		topics[topicLinks+uuid] = true
	}
	li.Health.ClearExcept(topicLinks, topics)
	li.mu.Lock()
	maps.DeleteFunc(li.flushed, func(uuid string, _ backingImages) bool { return !topics[topicLinks+uuid] })
	li.mu.Unlock()
	li.forgetMarks()
	li.repairDefinitions(ctx, workers)
}

// Update is FollowLinks, with an alarm in place of the error. The next adoption tries again.
func (li *Links) Update(ctx context.Context, g running.Guest) {
	ctx = executor.WithCause(ctx, &executor.Cause{Text: "changed disk of guest " + message.Quote(g.Name)})
	err := li.FollowLinks(optional(ctx), g.UUID)
	if errors.Is(err, errStopped) { // the next start checks the images
		err = nil
	}
	li.Health.Set(topicLinks+g.UUID, alarm.Links.If(err, alarm.About{UUID: g.UUID, Guest: g.Name}))
}

// UnsafePulls returns a guest's block pulls into images that have no link in force, because Update has failed. It runs no program.
func (li *Links) UnsafePulls(d *domain.Domain) (jobs []domain.Job) {
	if li.Health.Problem(topicLinks+d.UUID) == "" {
		return nil
	}
	for _, top := range li.topImages(d) {
		v, _ := li.Resolver.Catalog.LastListed(top.volume)
		link, found, err := storage.LinkOf(v)
		hasLink := err == nil && found
		inForce := hasLink && (!link.Entrusted || li.knownMarked(d.UUID, v))
		if top.disk.Job.Type == "pull" && !inForce {
			jobs = append(jobs, top.disk.Job)
		}
	}
	return jobs
}

var errStopped = api.NewError(api.KindInUse, "the guest has stopped")

// FollowLinks flushes a running guest that has completed a block pull, and then updates its links.
func (li *Links) FollowLinks(ctx context.Context, uuid string) error {
	return li.turns.Do(ctx, li.Env.Resumed, uuid, struct{}{}, func(batch.Take[struct{}]) error {
		g, err := li.observe(uuid)
		if err != nil {
			return err
		}
		err = li.follow(view.New(ctx), g)
		if err != nil && errors.Is(li.stillRuns(g), errStopped) {
			return errStopped
		}
		return err
	})
}

func (li *Links) observe(uuid string) (running.Guest, error) {
	now, err := li.Guests.Observe()
	g, present := now.ByUUID[uuid]
	if err == nil && (!present || g.Alive == running.Gone) {
		err = errStopped
	}
	return g, err
}

// status returns the present configuration of a running guest.
func (li *Links) status(uuid string) (*domain.Domain, error) {
	g, err := li.observe(uuid)
	if err != nil {
		return nil, err
	}
	return domain.ParseStatus(g.XML)
}

func (li *Links) stillRuns(g running.Guest) error {
	now, err := li.observe(g.UUID)
	if err == nil && now.PID != g.PID {
		return errStopped
	}
	return err
}

func (li *Links) follow(ctx context.Context, g running.Guest) (failed error) {
	d, err := domain.ParseStatus(g.XML)
	if err != nil {
		return err
	}
	for _, top := range li.topImages(d) {
		failed = errors.Join(failed, li.followImage(ctx, g, d, top))
	}
	if li.pulled(d) {
		failed = errors.Join(failed, li.flush(ctx, g, d))
	}
	return failed
}

// flush makes the chains in d durable.
func (li *Links) flush(ctx context.Context, g running.Guest, d *domain.Domain) error {
	if err := li.FlushDisks(ctx, g.UUID); err != nil {
		return err
	}
	if err := li.stillRuns(g); err != nil { // another QEMU has nothing to flush
		return err
	}
	li.mu.Lock()
	delete(li.flushed, g.UUID)
	li.mu.Unlock()
	li.pulled(d)
	return nil
}

func (li *Links) followImage(ctx context.Context, g running.Guest, d *domain.Domain, top topImage) error {
	s := li.NewScanner()
	v, err := li.reread(ctx, top.volume)
	if err != nil || v.Retired() || li.current(s, g.UUID, v, top.disk.Backing) {
		return err
	}
	link, found, err := storage.LinkOf(v)
	if err != nil {
		return err
	}
	chain := li.chain(ctx, s, top.disk)
	if chain[0].Header.HasRunMark(v) {
		li.noteMarked(g.UUID, v)
	}
	flat := len(chain) == 1
	if found && hasLeft(s, chain[1:], link) {
		if err := li.flush(ctx, g, d); err != nil {
			return err
		}
	}
	// QEMU does not report a failed flush, but the tables show it. Any other shortened chain can be the result of a commit.
	if flat && lacksData(s.CheckLink(ctx, v, chain)) {
		return fmt.Errorf("%s lacks data of its former backing image %s on the storage, even after a flush", v.Name(), link.Path)
	}
	return li.store(ctx, s, v, chain)
}

// hasLeft reports whether the image of a link may no longer be the first of the backing images.
func hasLeft(s *storage.Scanner, backing []storage.Layer, link storage.Link) bool {
	if link.Provisional {
		return len(backing) < link.Depth
	}
	return len(backing) == 0 || !s.SameImage(backing[0].Path, link.Path)
}

// lacksData reports whether an error of CheckLink proves that data is missing.
func lacksData(err error) bool {
	_, unflushed := errors.AsType[*storage.UnflushedError](err)
	return unflushed && !errors.Is(err, storage.ErrUncompared)
}
