package thin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/disk/storage"
)

// Thin volumes under `virtlvm run`. A program announces no write, and fails where a guest would pause. So its volumes get their room
// in advance, and return what it has not used.
//
// Steps:
//  1. Before the program starts, extend each thin volume that it may write to its image plus the room.
//  2. While it runs, read the end of each image from its reference counts, and keep that room.
//  3. When it has exited, and while it still has its holds, reduce each volume to its former size, or to what its image needs now.
//
// Commit point: none. Each size is valid, and no volume becomes smaller than it was.
//
// After a crash: the former sizes are forgotten, so the volumes keep their room until they are compacted.

const (
	// programRoom must outlast an extension, although QEMU can write 2 GiB at once, and delay the reference counts of as much.
	programRoom = 8 << 30
	programPoll = 500 * time.Millisecond
)

// Programs extends the thin volumes that programs of `virtlvm run` write. It implements activation.Room.
type Programs struct {
	*Monitor
	Holds func(match func(model.Hold) bool) []model.Hold
	Alive func(pid int, start uint64) bool
	// Latest returns a volume as it was last listed, without I/O.
	Latest       func(model.Volume) model.Volume
	MustBeClosed func(context.Context, ...model.Volume) error
	// Reduce frees the end of a volume that only an owner holds.
	Reduce func(ctx context.Context, owner string, v model.Volume, size int64) error

	programs sync.Map // the owner of the holds to its *program
}

// program is the state of one program.
type program struct {
	owner    string
	attended sync.Once
	extended atomic.Bool // one of its volumes may have room to reclaim

	mu        sync.Mutex // spans I/O
	volumes   map[model.VolumeID]*programVolume
	reclaimed bool
}

type programVolume struct {
	model.Volume
	former int64     // the size before the first extension
	room   int64     // the free space that it is to keep, or 0 before the VG has been read
	retry  time.Time // of a failed extension
}

func (ps *Programs) program(owner string) *program {
	p, _ := ps.programs.LoadOrStore(owner, &program{owner: owner, volumes: map[model.VolumeID]*programVolume{}})
	return p.(*program)
}

// writesThin reports whether a hold gives a program write access to a thin volume.
func (ps *Programs) writesThin(h model.Hold) bool {
	mayWrite := model.IsProcess(h.Owner) && h.Phase == model.PhaseHeld && h.Role == model.RoleWritable
	return mayWrite && ps.Latest(h.Target()).Thin()
}

func (ps *Programs) holdsOf(owner string) []model.Hold {
	all := ps.Holds(func(h model.Hold) bool { return h.Owner == owner })
	return slices.DeleteFunc(all, func(h model.Hold) bool { return !ps.writesThin(h) })
}

// Update starts to attend to each program that writes a thin volume, also after a restart of the daemon. It does not block.
func (ps *Programs) Update(ctx context.Context) {
	for _, h := range ps.Holds(func(h model.Hold) bool { return model.IsProcess(h.Owner) }) {
		if ps.writesThin(h) {
			ps.program(h.Owner)
		}
	}
	for _, found := range ps.programs.Range {
		p := found.(*program)
		p.attended.Do(func() { go ps.attend(ctx, p) })
	}
}

// attend keeps the room of a program until it exits. It also reclaims that room if `virtlvm run` has been killed.
func (ps *Programs) attend(ctx context.Context, p *program) {
	process, _ := model.ProcessOf(p.owner)
	for ps.Alive(process.PID, process.Start) {
		tolerate.Log(ctx, "extend a thin volume for "+process.String(), ps.keepRoom(ctx, p))
		select {
		case <-time.After(programPoll):
		case <-ctx.Done():
			return
		}
	}
	tolerate.Log(ctx, "reduce a thin volume after "+process.String(), ps.Reclaim(ctx, p.owner))
}

// Provide gives the volumes of a program their room before it starts. The program may only read, so a failure is a warning.
func (ps *Programs) Provide(ctx context.Context, owner string) {
	if len(ps.holdsOf(owner)) == 0 {
		return
	}
	if err := ps.keepRoom(ctx, ps.program(owner)); err != nil {
		api.Warn(ctx, api.WarnOther, "", "the program may run out of space: %v", err)
	}
}

// Provided reports whether the volumes of a program may have room that is yet to be reclaimed.
func (ps *Programs) Provided(owner string) bool {
	p, found := ps.programs.Load(owner)
	return found && p.(*program).extended.Load()
}

func (ps *Programs) keepRoom(ctx context.Context, p *program) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reclaimed {
		return nil
	}
	var failures []error
	for _, h := range ps.holdsOf(p.owner) {
		if ps.hasGuest(h.Volume) { // the program has started it, and its worker extends the volume
			continue
		}
		if p.volumes[h.Volume] == nil {
			p.volumes[h.Volume] = &programVolume{Volume: h.Target()}
		}
		v := p.volumes[h.Volume]
		if time.Now().Before(v.retry) {
			continue
		}
		if err := ps.extend(ctx, p, v); err != nil {
			v.retry = time.Now().Add(busyPoll)
			failures = append(failures, fmt.Errorf("cannot extend %s: %w", v.Name(), err))
		}
	}
	return errors.Join(failures...)
}

func (ps *Programs) hasGuest(id model.VolumeID) bool {
	return len(ps.Holds(func(h model.Hold) bool { return h.Volume == id && model.IsGuest(h.Owner) })) > 0
}

// extend restores the room of a volume once a quarter of it has been used.
func (ps *Programs) extend(ctx context.Context, p *program, v *programVolume) error {
	image, err := ps.measure(ctx, v.Volume)
	if errors.Is(err, storage.ErrFormat) { // the program is replacing the image, or is about to repair it
		return nil
	}
	if err != nil {
		return err
	}
	hasRoom := func() bool { return v.room != 0 && image.size-image.end >= v.room/4*3 }
	isFull := image.size >= image.limit() || (!image.isMeasured && image.size >= image.full())
	if isFull || hasRoom() {
		return nil
	}

	vg, err := ps.Space(ctx, v.VG)
	if err != nil {
		return err
	}
	step := vg.Headroom(image.virtual, vg.Free)
	spare := vg.Free       // the reserve exists for the growth of thin volumes
	if !image.isMeasured { // but not for room that may never be returned
		spare = vg.Available()
	}
	v.room = max(step, min(image.wantedRoom(), (spare+image.size-image.end)/2)) // half is left to others
	if hasRoom() {
		return nil
	}
	if v.former == 0 {
		v.former = image.size
	}
	if added := image.size - v.former; !image.isMeasured && vg.Available() < added+v.room {
		return errors.New("its image has lazy reference counts, so its growth is unknown, and the volume group has no more space to spare")
	}

	p.extended.Store(true)
	_, err = ps.Volumes.Extend(ctx, v.Volume, min(image.end+v.room, image.limit()))
	if err != nil && image.sufficient() { // the extension was only a precaution
		v.retry = time.Now().Add(idlePoll)
		return nil
	}
	return err
}

// programImage is a measurement of a volume that a program holds.
type programImage struct {
	gauge
	isMeasured bool  // otherwise its reference counts are unreadable, and it is assumed to fill the volume
	cluster    int64 // its size
}

// limit leaves room for a second copy of the data, because a program may take an internal snapshot and write before the next poll.
func (im programImage) limit() int64 { return im.full() + max(im.full(), im.end) }

// wantedRoom allows for a program that never flushes, such as qemu-img convert. QEMU then stores the reference counts only when it
// begins a new block of them. Such a block covers 2 GiB of an ordinary image, but 8 GiB of the overlay of a large disk.
func (im programImage) wantedRoom() int64 {
	const bytesPerCount = 2
	covered := im.cluster / bytesPerCount * im.cluster
	return max(programRoom, 2*covered)
}

// measure reads the sizes of a volume.
func (ps *Programs) measure(ctx context.Context, v model.Volume) (image programImage, err error) {
	image.size, err = ps.Volumes.Size(v)
	if err != nil {
		return image, err
	}
	header, err := ps.Header(ctx, v)
	if err != nil {
		return image, err
	}
	image.describe(header)
	image.cluster = storage.ClusterSize(header.Options)

	usage, unread := ps.Usage(ctx, v)
	image.isMeasured = unread == nil
	image.end = image.size
	if image.isMeasured {
		image.end = usage.End
	}
	return image, nil
}

// Reclaim returns the room that a program has not used. That program has exited, and its holds keep everybody else out.
func (ps *Programs) Reclaim(ctx context.Context, owner string) error {
	found, ok := ps.programs.Load(owner)
	if !ok {
		return nil
	}
	p := found.(*program)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reclaimed {
		return nil
	}
	p.reclaimed = true
	defer ps.programs.Delete(owner)

	var failures []error
	for _, v := range p.volumes {
		if v.former == 0 || ps.hasGuest(v.ID) {
			continue
		}
		if err := ps.reduce(ctx, owner, v); err != nil {
			failures = append(failures, fmt.Errorf("%s keeps the space that was added for the program: %w; to free it, run %s",
				v.Name(), err, api.Advise("virtlvm volume compact %s", v.Name())))
		}
	}
	return errors.Join(failures...)
}

func (ps *Programs) reduce(ctx context.Context, owner string, v *programVolume) error {
	if others := ps.Holds(func(h model.Hold) bool { return h.Volume == v.ID && h.Owner != owner }); len(others) > 0 {
		return fmt.Errorf("it is also held by %s", others[0].Subject())
	}
	if err := ps.MustBeClosed(ctx, v.Volume); err != nil {
		return err
	}
	image, err := ps.measure(ctx, v.Volume)
	if err != nil {
		return err
	}
	if !image.isMeasured {
		return errors.New("the end of its image is unknown")
	}
	vg, err := ps.Space(ctx, v.VG)
	if err != nil {
		return err
	}

	size := v.former
	formerSuffices := image.end+vg.Headroom(image.virtual, vg.Free)/2 <= v.former
	if !formerSuffices {
		size = max(v.former, vg.ThinSize(image.virtual, image.end))
	}
	return ps.Reduce(ctx, owner, v.Volume, size)
}
