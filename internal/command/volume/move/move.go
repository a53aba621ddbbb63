package move

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/engine/activation"
)

// mover is the common part of volume.move and guest.move. A move has one of three tiers.
//
// A full move copies the data. For a running guest, libvirt mirrors the disks independently of the daemon, and Finish
// pivots them once all are synchronized; the status file shows where each disk is. Otherwise a job copies and
// verifies with qemu-img, and the move commits when the sources are tagged as superseded.
//
// A transfer moves only the lock. A lightweight move changes only the definition.
type mover struct{ deps.Deps }

// movePlan is the stored plan.
type movePlan struct {
	Tier  string `json:"tier"`            // see api.TierFull
	Guest string `json:"guest,omitempty"` // the running guest
	UUID  string `json:"uuid,omitempty"`  // empty: none runs
	// Disks are the disks that move. A transfer or a lightweight move has exactly one.
	Disks     []moveDisk `json:"disks,omitempty"`
	ToHost    string     `json:"to_host,omitempty"`
	ToPool    string     `json:"to_pool,omitempty"`
	Bandwidth int64      `json:"bandwidth,omitempty"` // MiB/s
	// Left lists the writable file disks that were not selected.
	Left []string `json:"left,omitempty"`
	// Thin requests thin volumes for all disks.
	Thin bool `json:"thin,omitempty"`
	// Owner is the guest whose record gets the intent. It is zero for a volume without a guest.
	Owner deps.User `json:"owner,omitzero"`
	// Relocation is set if the move includes more than the disks.
	Relocation *relocation `json:"relocation,omitempty"`
}

// moveDisk is one volume or file that moves.
type moveDisk struct {
	Volume   string         `json:"volume"` // "vg/lv", or the path of a file
	SourceID model.VolumeID `json:"source_id"`
	Dest     string         `json:"dest,omitempty"` // "vg/lv", or the path of a file
	Size     int64          `json:"size"`           // bytes of the source
	// Users is the running guest, or else the guests that are defined with the disk on this host.
	Users []diskUser `json:"users,omitempty"`
	// Formats of the images: "raw", "qcow2".
	Format   string `json:"format"`
	ToFormat string `json:"to_format"`
	// Tags that the new volume gets.
	Tags []string `json:"tags,omitempty"`
	// Properties of the source, which the new volume gets once it is complete.
	Properties model.Properties `json:"properties,omitzero"`
	// File is the source and Target the destination, if they are files.
	File   hostfile.File   `json:"file,omitzero"`
	Target hostfile.Target `json:"target,omitzero"`
	// Rewrite copies the guest's data rather than the bytes of the source, although the format stays the same.
	Rewrite bool `json:"rewrite,omitempty"`
	// Rebase stores the absolute path of the backing image in the copy.
	Rebase bool `json:"-"`
	// Chain is the destination with its backing chain, if that moves too. Root is as in image.
	Chain []api.Image `json:"chain,omitempty"`
	Root  string      `json:"root,omitempty"`
	// Declare is the result of deps.AdmitDisk for a file of a stopped guest.
	Declare []api.Image `json:"declare,omitempty"`
	// Sparse sizes a thin destination by the data of the source, regardless of how far QEMU has written.
	Sparse bool `json:"sparse,omitempty"`
	// Note is appended to the plan and the result.
	Note string `json:"note,omitempty"`

	room int64 // space that the copy needs; set only while planning
}

type diskUser struct {
	Guest  string `json:"guest"`
	UUID   string `json:"uuid"`
	Target string `json:"target"` // "vda"
}

func (p movePlan) work(key string) activation.Work { return activation.Work{Key: key, Guest: p.UUID} }

func (p movePlan) running() bool { return p.UUID != "" }

// target returns the disk's target in its first guest.
func (d moveDisk) target() string {
	if len(d.Users) == 0 {
		return ""
	}
	return d.Users[0].Target
}

// volumeMove is volume.move.
type volumeMove struct{ mover }

func (k volumeMove) Plan(ctx context.Context, a api.MoveArgs) (command.Plan, error) {
	if err := deps.CheckBandwidth(a.Bandwidth); err != nil {
		return command.Plan{}, err
	}
	if err := deps.ThinFormat(a.Thin, &a.Format); err != nil {
		return command.Plan{}, err
	}
	src, err := k.Engine.Lookup(ctx, a.Volume)
	if err != nil {
		return command.Plan{}, err
	}
	if err := movableVolume(src); err != nil {
		return command.Plan{}, err
	}
	p := movePlan{ToHost: a.ToHost, ToPool: a.ToPool, Bandwidth: a.Bandwidth, Tier: api.TierFull, Thin: a.Thin}
	toVG := a.ToVG
	if a.ToPool != "" {
		if toVG != "" {
			return command.Plan{}, deps.BadRequest("--to-vg and --to-pool cannot be used together")
		}
		if toVG, err = k.poolVG(a.ToPool); err != nil {
			return command.Plan{}, err
		}
	}
	switch {
	case toVG == "" && a.ToHost == "":
		return command.Plan{}, deps.BadRequest("no destination for %s; specify --to-vg, --to-host or --to-pool", src.Name())
	case a.ToHost != "" && toVG != "" && toVG != src.VG:
		return command.Plan{}, deps.BadRequest("cannot move %s to volume group %s and transfer its lock to %s in one command; run two moves", src.Name(), toVG, a.ToHost)
	case a.ToPool != "" && toVG == src.VG:
		p.Tier = api.TierLightweight
	case a.ToHost != "":
		p.Tier = api.TierTransfer
	}
	if p.Tier != api.TierFull && (a.Name != "" || a.Format != "" || a.FromFormat != "") {
		return command.Plan{}, deps.BadRequest("this move does not copy %s (tier %s); omit the name and format options, and --thin", src.Name(), p.Tier)
	}
	switch p.Tier {
	case api.TierTransfer:
		return k.planTransfer(ctx, p, src)
	case api.TierLightweight:
		return k.planLightweight(ctx, p, src)
	}
	d := moveDisk{Volume: src.Name(), SourceID: src.ID, Size: src.Size, Format: a.FromFormat, ToFormat: a.Format}
	if err := k.planFull(ctx, &p, &d, src, destination{vg: toVG, name: a.Name}); err != nil {
		return command.Plan{}, err
	}
	return k.full(ctx, p, toVG, nil)
}

// Investigate implements deps.Command. Without a plan it relies on the command's tag, which a new volume has from its
// creation.
func (k volumeMove) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	if len(c.Plan) > 0 {
		return k.mover.Investigate(ctx, c)
	}
	var a api.MoveArgs
	if err := deps.DecodeArgs(c.Args, &a); err != nil {
		return command.Verdict{}, err
	}
	vg, lv, err := deps.SplitName(a.Volume)
	if err != nil {
		return command.Verdict{}, err
	}
	d := moveDisk{Volume: vg + "/" + lv}
	if a.ToVG == "" && a.ToPool == "" {
		return k.transferred(ctx, movePlan{Disks: []moveDisk{d}, ToHost: a.ToHost}, nil)
	}
	if a.ToVG == "" || a.ToVG == vg {
		return deps.NeverAcknowledged(c, "the definitions of its guests"), nil
	}
	if a.Name != "" {
		lv = a.Name
	}
	d.Dest = a.ToVG + "/" + lv
	dst, err := k.dest(ctx, c.Key, d)
	switch {
	case err != nil:
		return command.Verdict{}, err
	case !dst.created:
		return deps.NotDone("cannot move %s to %s: %s became unavailable before it created anything", d.Volume, d.Dest, c.Executor), nil
	case !dst.incomplete:
		return deps.Done("%s contains the data of %s", d.Dest, d.Volume), nil
	}
	return deps.NeverAcknowledged(c, d.Volume+" and "+d.Dest), nil
}

// movableVolume refuses an incomplete, superseded or shared volume.
func movableVolume(v model.Volume) error {
	if err := deps.CheckComplete(v); err != nil {
		return err
	}
	switch {
	case v.HasTag(model.TagSuperseded):
		return deps.InUse("%s is tagged %s: it is outdated because its data was moved to another volume", v.Name(), model.TagSuperseded)
	case v.Template():
		return api.Errorf(api.KindUnsupported, "%s is tagged %s (a template or cluster disk) and cannot be moved; copy it with 'virtlvm volume copy'", v.Name(), model.TagShared)
	}
	return nil
}

// full builds the plan of a full move. stays lists the disks that do not move.
func (k mover) full(ctx context.Context, p movePlan, toVG string, stays []api.PlannedVolume) (command.Plan, error) {
	if p.running() {
		if err := deps.CheckPausedImage(k.Deps, "move the disks of running guest "+p.Guest, "shut it down first"); err != nil {
			return command.Plan{}, err
		}
	}
	var targets []command.Target
	volumes := stays
	need := int64(0)
	for _, d := range p.Disks {
		targets = append(targets, d.targets()...)
		volumes = append(volumes, api.PlannedVolume{
			Volume: d.Volume, Guest: p.Guest, Disk: d.target(), Tier: p.Tier, To: d.Dest, Bytes: d.Size, Reason: p.reason(d),
		})
		need += d.room
		k.warnLocal(ctx, d)
	}
	if r := p.Relocation; r != nil {
		targets, volumes, need = append(targets, r.targets(p)...), append(volumes, r.describe()...), need+r.room(toVG)
	}
	if toVG != "" && (len(p.Disks) > 1 || p.Relocation != nil) {
		_, free, err := k.Engine.ExtentSize(ctx, toVG)
		if err != nil || need > free {
			return command.Plan{}, cmp.Or(err, k.Sizer().NoRoom(ctx, toVG, need, free))
		}
	}
	for _, u := range p.users() {
		targets, p.Owner = append(targets, deps.GuestTarget(u.UUID, u.Guest)), cmp.Or(p.Owner, deps.User(u))
	}
	return command.Plan{Targets: targets, Record: p, Backend: true, Volumes: volumes}, nil
}

// users are the guests of all disks, each once.
func (p movePlan) users() []diskUser {
	seen := map[string]bool{}
	var all []diskUser
	for _, d := range p.Disks {
		for _, u := range d.Users {
			if !seen[u.UUID] {
				all = append(all, u)
			}
			seen[u.UUID] = true
		}
	}
	return all
}

func (p movePlan) reason(d moveDisk) string {
	how := "the guest is shut off: qemu-img copies and verifies the data"
	switch {
	case p.running():
		how = fmt.Sprintf("guest %s is running: libvirt mirrors the disk and then pivots", p.Guest)
	case len(d.Users) == 0:
		how = "no guest on this host uses the volume: qemu-img copies and verifies the data"
	}
	if d.Format != d.ToFormat {
		how += fmt.Sprintf(", from %s to %s", d.Format, d.ToFormat)
	}
	if d.fromFile() || d.toFile() {
		return how + d.Note
	}
	return "another volume group; " + how + d.Note
}

func (k mover) Start(ctx context.Context, c command.Command, p movePlan) error {
	switch {
	case p.Tier == api.TierTransfer:
		return k.TransferLock(ctx, c, p.Disks[0].Volume, p.ToHost)
	case p.Tier == api.TierLightweight:
		return nil // Finish does it all
	case p.Relocation != nil:
		return k.startRelocation(ctx, c, p)
	case p.running():
		return k.startRunning(ctx, c, p)
	}
	return k.startOffline(ctx, c, p, nil)
}

func (k mover) Status(ctx context.Context, c command.Command, p movePlan) (command.Status, error) {
	switch {
	case p.Tier != api.TierFull:
		return command.Status{Where: command.Ended}, nil
	case p.Relocation != nil:
		return k.relocationStatus(ctx, c, p), nil
	case p.running():
		return k.liveStatus(ctx, p), nil
	}
	s, _ := deps.JobStatus(ctx, k.Jobs, c.Key)
	return s, nil
}

func (k mover) Finish(ctx context.Context, c command.Command, p movePlan, s command.Status) (command.Verdict, error) {
	switch err := k.recoverAfterReturn(ctx, c, p); {
	case err != nil:
		return command.Verdict{}, err
	case p.Tier == api.TierTransfer:
		return k.transferred(ctx, p, s.Began)
	case p.Tier == api.TierLightweight:
		return k.rename(ctx, c, p)
	case p.Relocation != nil:
		return k.finishRelocation(ctx, c, p, s)
	}
	v, err := k.finishDisks(ctx, c, p, s)
	if err != nil || v.Outcome == command.NotYet {
		return v, err
	}
	v, err = k.Conclude(ctx, c.Key, v)
	for _, d := range p.Disks {
		if err == nil && v.Outcome == command.Done && d.ToFormat == deps.FormatQcow2 && (d.Format != d.ToFormat || d.fromFile()) {
			k.FitCache(ctx, d.Dest)
		}
	}
	return v, err
}

// finishDisks commits or aborts a full move, but keeps the command's holds.
func (k mover) finishDisks(ctx context.Context, c command.Command, p movePlan, s command.Status) (command.Verdict, error) {
	finish := k.finishOffline
	if p.running() {
		finish = k.finishRunning
	}
	v, err := finish(ctx, c, p, s)
	if err != nil || v.Outcome == command.NotYet {
		return v, err
	}
	return v, k.Intents().EndIntent(ctx, p.work(c.Key), p.Owner.UUID)
}

// Cancel implements deps.Command. A copy that is not there any more needs no end.
func (k mover) Cancel(ctx context.Context, c command.Command) error {
	var p movePlan
	if err := deps.DecodeKnownPlan(c, &p); err != nil {
		return err
	}
	switch {
	case p.Tier != api.TierFull:
		return nil // it takes only seconds
	case p.running() && p.Relocation != nil:
		return errors.Join(k.abort(ctx, p), k.Jobs.Stop(ctx, c.Key))
	case p.running():
		return k.abort(ctx, p)
	}
	return k.Jobs.Stop(ctx, c.Key)
}

// Investigate implements deps.Command. It uses tags and leases, which are the same on every host.
func (k mover) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var p movePlan
	if err := deps.DecodePlan(c, &p); err != nil {
		return command.Verdict{}, err
	}
	switch p.Tier {
	case api.TierTransfer:
		return k.transferred(ctx, p, nil)
	case api.TierLightweight:
		return deps.NotYet("the definition of the guest is on %s: see 'virsh dumpxml --inactive' there", c.Executor), nil
	}
	if len(p.Disks) == 0 {
		return k.investigateImages(ctx, c, p)
	}
	return eachDisk(p, func(d moveDisk) (command.Verdict, error) { return k.investigate(ctx, c, p, d) })
}

// eachDisk combines the verdicts of all disks. The move has succeeded only if each disk has.
func eachDisk(p movePlan, judge func(moveDisk) (command.Verdict, error)) (command.Verdict, error) {
	all := command.Verdict{Outcome: command.Done}
	var texts []string
	for _, d := range p.Disks {
		v, err := judge(d)
		if err != nil || v.Outcome == command.NotYet {
			return v, err
		}
		if v.Outcome == command.NotDone {
			all.Outcome = command.NotDone
		}
		texts = append(texts, v.Reason)
	}
	all.Reason = strings.Join(texts, "; ")
	return all, nil
}

// Place implements deps.Command. A volume is moved by the host that holds it, or else by one that defines its guest.
func (k volumeMove) Place(ctx context.Context, a api.MoveArgs) (string, error) {
	if a.Volume == "" || a.ToVG == "" && a.ToPool == "" {
		return "", nil // Plan reports bad arguments; any host can transfer a lock
	}
	return k.HomeOf(ctx, a.Volume), nil
}

func (mover) Result(_ context.Context, _ command.Command, p movePlan) any {
	r := api.MoveResult{Host: p.ToHost}
	if users := p.users(); len(users) == 1 {
		r.Guest = users[0].Guest
	}
	for _, d := range p.Disks {
		if d.Dest != "" {
			r.Disks = append(r.Disks, api.MovedDisk{From: d.Volume, To: d.Dest, Target: d.target(), Format: d.ToFormat})
		}
	}
	for _, im := range cmp.Or(p.Relocation, &relocation{}).Images {
		r.Disks = append(r.Disks, api.MovedDisk{From: im.Volume, To: im.Dest, Format: im.Format})
	}
	return r
}
