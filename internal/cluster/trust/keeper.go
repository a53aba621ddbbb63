// Package trust lets the QEMUs of all hosts authenticate each other in migrations.
//
// Each host has an authority of its own, which signs only its certificate. A renewal therefore concerns no other host, and no
// private key is sent anywhere. The hosts exchange their authorities over the peer connection: regularly, and before each
// migration. An authority is trusted until its host is removed, presents another, or has been silent for an hour, and never
// beyond a boot. So a host that was off trusts nobody who has left meanwhile.
package trust

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/pki"
)

const (
	day = 24 * time.Hour
	// A certificate is valid for lifetime. It is replaced, with its key, at renewalAge, or when a host's clock leaves it less
	// than margin.
	lifetime   = 365 * day
	renewalAge = 90 * day
	margin     = 60 * day
	// maxSilence is how long the authority of a host is trusted without an exchange.
	maxSilence = time.Hour
)

// Options are what a Keeper needs from its host.
type Options struct {
	Host     string
	Files    pki.Host
	StateDir string
	// Enabled returns migration.tls. Without it, the host creates certificates only when another asks for them.
	Enabled func() bool
	Removed func(host string) bool
	Peers   api.Caller
	Now     func() time.Time
	Uptime  func() time.Duration
}

// Keeper maintains the certificates of a host. It is safe for concurrent use.
type Keeper struct {
	Options
	file jsondoc.File[state]

	mu       sync.Mutex
	state    state                    // valid once it has a version; a full disk can leave the file behind it
	stored   state                    // as in the file
	heard    map[string]time.Duration // the uptime at the last exchange with each trusted host
	contacts map[string]contact
}

// state is the content of model.FileCertificates.
type state struct {
	Version   int       `json:"version"`
	Host      string    `json:"host"` // a clone of this machine must not keep its keys
	Authority pki.Pair  `json:"authority"`
	Own       pki.Pair  `json:"own"`
	Issued    time.Time `json:"issued"`
	// Trusted has the authorities of the other hosts, by name. They are void after the boot BootID.
	Trusted map[string][]byte `json:"trusted"`
	BootID  string            `json:"boot_id"`
}

// New returns a Keeper, without any access to files.
func New(o Options) *Keeper {
	return &Keeper{
		Options:  o,
		file:     jsondoc.File[state]{Path: model.FileCertificates.Path(o.StateDir), Version: model.FileCertificates.Version},
		heard:    map[string]time.Duration{},
		contacts: map[string]contact{},
	}
}

// Refresh creates or renews the certificates, drops the hosts that are no longer trusted, and repairs QEMU's files.
func (k *Keeper) Refresh() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.Enabled() && k.state.Version == 0 {
		if _, found, err := k.file.Read(); !found {
			return err
		}
	}
	return k.refresh("", certificates{})
}

// refresh is Refresh under the mutex. It also trusts the authority in the offer of a host, and allows for that host's clock.
func (k *Keeper) refresh(host string, theirs certificates) error {
	if err := k.load(); err != nil {
		return err
	}
	if err := k.renew(theirs.Now); err != nil {
		return err
	}

	delete(k.state.Trusted, host)
	if theirs.Authority != nil {
		k.state.Trusted[host] = theirs.Authority
		k.heard[host] = k.Uptime()
	}
	maps.DeleteFunc(k.state.Trusted, func(name string, _ []byte) bool {
		return k.Removed(name) || k.Uptime()-k.heard[name] > maxSilence
	})

	set := pki.Set{Authorities: [][]byte{k.state.Authority.Certificate}, Own: k.state.Own}
	for _, name := range slices.Sorted(maps.Keys(k.state.Trusted)) {
		set.Authorities = append(set.Authorities, k.state.Trusted[name])
	}
	return errors.Join(k.store(), k.Files.Install(set))
}

// load reads the state once. One that is missing or damaged is replaced, because the next exchange spreads the new authority.
func (k *Keeper) load() error {
	if k.state.Version != 0 {
		return nil
	}
	st, _, err := k.file.Read()
	if err != nil && !errors.Is(err, jsondoc.ErrDamaged) {
		return err
	}
	k.stored = st

	if _, _, invalid := st.Authority.Parse(); invalid != nil || st.Host != k.Host {
		st = state{Version: k.file.Version, Host: k.Host}
		st.Authority, err = pki.NewAuthority(k.Host)
		if err != nil {
			return err
		}
	}

	trusted := map[string][]byte{}
	for name, authority := range st.Trusted {
		if st.BootID == k.Files.BootID && pki.CheckAuthority(authority) == nil {
			trusted[name] = authority
			k.heard[name] = k.Uptime()
		}
	}
	st.Trusted = trusted
	st.BootID = k.Files.BootID
	k.state = st
	return nil
}

// renew replaces the certificate if it is due by this host's clock or by that of another.
func (k *Keeper) renew(theirTime time.Time) error {
	now := k.Now()
	latest := now
	if theirTime.After(now) {
		latest = theirTime
	}

	certificate, _, err := k.state.Own.Parse()
	isYoung := now.Sub(k.state.Issued).Abs() < renewalAge
	if err == nil && isYoung && certificate.NotAfter.After(latest.Add(margin)) {
		return nil
	}

	own, err := k.state.Authority.Issue(k.Host, latest.Add(lifetime))
	if err != nil {
		return fmt.Errorf("cannot renew the certificate: %w", err)
	}
	k.state.Own = own
	k.state.Issued = now.UTC()
	return nil
}

func (k *Keeper) store() error {
	if reflect.DeepEqual(k.state, k.stored) {
		return nil
	}
	if err := k.file.Write(k.state); err != nil {
		return err
	}
	k.stored = k.state
	k.stored.Trusted = maps.Clone(k.state.Trusted)
	return nil
}
