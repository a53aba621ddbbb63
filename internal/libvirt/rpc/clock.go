package rpc

import (
	"context"
	"regexp"
	"time"

	"github.com/digitalocean/go-libvirt"
)

// ownClock matches the definition of a guest whose clock is meant to differ from that of its host.
var ownClock = regexp.MustCompile(`<clock [^>]*offset=['"](variable|absolute)['"]`)

// GuestTime asks the agent of a guest for the time of its operating system.
func (v *Virt) GuestTime(ctx context.Context, uuid string) (shown time.Time, _ error) {
	var seconds int64
	var nanoseconds uint32
	err := tell(ctx, v, "read the clock of the guest", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) (err error) {
		seconds, nanoseconds, err = l.DomainGetTime(dom, 0)
		return err
	})
	if err != nil {
		return time.Time{}, err
	}
	return time.Unix(seconds, int64(nanoseconds)), nil
}

// SetGuestTime gives a guest the time of this host, through its agent. It leaves one alone whose definition gives it another time.
func (v *Virt) SetGuestTime(ctx context.Context, uuid string) error {
	return tell(ctx, v, "set the clock of the guest", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		live, err := l.DomainGetXMLDesc(dom, 0)
		if err != nil || ownClock.MatchString(live) {
			return err
		}
		now := time.Now()
		return l.DomainSetTime(dom, now.Unix(), uint32(now.Nanosecond()), 0) //nolint:gosec // it is below one billion
	})
}
