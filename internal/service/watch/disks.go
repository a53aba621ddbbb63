package watch

import (
	"bytes"
	"context"
	"io/fs"
	"path"
)

// Follower signals changed after some of the uevents of a socket, as Devices does.
type Follower func(ctx context.Context, s Socket, changed chan<- struct{}) error

// Disks returns the Follower for the block devices that are not logical volumes. sys is sysfs.
func Disks(sys fs.FS) Follower {
	return func(ctx context.Context, s Socket, changed chan<- struct{}) error {
		return follow(ctx, s, func(message []byte) bool { return isDiskChange(sys, blockEvent(message)) }, changed)
	}
}

func isDiskChange(sys fs.FS, event map[string]string) bool {
	// udev synthesizes an event whenever a program that could write has closed a disk, and thus after each commit of LVM.
	_, isSynthetic := event["SYNTH_UUID"]
	if event == nil || (isSynthetic && event["ACTION"] == "change") {
		return false
	}
	if !isMapped(event) {
		return true
	}
	// A mapped device becomes usable with the event "change". After its removal, nothing tells what it was, and its reads fail.
	if event["ACTION"] != "change" {
		return false
	}
	uuid, err := fs.ReadFile(sys, path.Join("block", event["DEVNAME"], "dm/uuid"))
	return err == nil && !bytes.HasPrefix(uuid, []byte("LVM-"))
}
