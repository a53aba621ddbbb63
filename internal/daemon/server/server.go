// Package server serves the API on the daemon's sockets. It checks access, validates requests and enforces
// resource limits; its handlers delegate all other decisions.
package server

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/clusterlog"
	"virtlvm/internal/service/audit"
)

// Engine provides the host's state and synchronous operations.
type Engine interface {
	Processes
	Hook(context.Context, api.HookCall) api.HookVerdict
	Status(context.Context) api.Status
	LockHolders() []string
	Volumes(ctx context.Context, vg string) ([]api.Volume, error)
	ShowVolume(ctx context.Context, name string) (api.Volume, error)
	ListGuests(context.Context) ([]api.Guest, error)
	Handoff(ctx context.Context, guest string) (api.GuestHandoff, error)
	Activate(ctx context.Context, req api.VolumeRequest, by string) (api.Command, error)
	Deactivate(ctx context.Context, req api.VolumeRequest, by string) (api.Command, error)
	DeclareFenced(ctx context.Context, req api.FencedRequest, by string) (api.Command, error)
}

// Journal lists events and hook calls.
type Journal interface {
	Events(ctx context.Context, after int64, limit int) ([]api.Event, error)
	HookCalls(ctx context.Context, limit int, guest string) ([]api.HookRecord, error)
}

// Options are the dependencies of a Server. Those after Spool, except Log, may be nil.
type Options struct {
	Engine   Engine
	Commands Commands
	Journal  Journal
	Version  api.Version
	// Drained reports whether this host is out of placement.
	Drained func() bool
	// Directory lists the guests of all hosts.
	Directory func(context.Context, api.GuestFilter) (api.GuestDirectory, error)
	// Cluster lists each guest of the cluster once.
	Cluster func(context.Context, api.GuestFilter) (api.ClusterGuests, error)
	// LocalGuest is Engine.ListGuests for the guests with a name or a UUID.
	LocalGuest func(ctx context.Context, guest string) ([]api.Guest, error)
	// Backups describes the scheduled backups.
	Backups interface {
		Policies(context.Context) ([]api.BackupPolicy, error)
		Query(context.Context, api.BackupStatusQuery) ([]api.BackupStatus, error)
	}
	// BackupSpace measures the directories of the policies.
	BackupSpace func(context.Context) ([]api.BackupSpace, error)
	// BackupFiles reads the files in backups.
	BackupFiles BackupFiles
	// VolumeGroups lists the VGs with their LUNs.
	VolumeGroups func(context.Context) ([]api.VolumeGroup, error)
	// VGRecovery answers api.RouteVGRecovery.
	VGRecovery func(context.Context, api.VGRecoveryRequest) (api.VGRecovery, error)
	// Addresses lists the IP addresses of a guest.
	Addresses func(ctx context.Context, guest string) ([]api.GuestAddress, error)
	// Settings describes the definition of a guest.
	Settings func(ctx context.Context, guest string) (api.GuestSettings, error)
	// Console opens a stream that outlives the context.
	Console func(context.Context, api.ConsoleRequest) (io.ReadWriteCloser, error)
	// Report returns a file for a bug report.
	Report func(context.Context, api.ReportRequest) (api.ReportPart, error)
	// HostHistory answers api.RouteHostHistory.
	HostHistory func(ctx context.Context, host string) (api.HostHistory, error)
	// HA answers api.RouteHA.
	HA func(context.Context) (api.HAStatus, error)
	// ClusterSettings answers api.RouteClusterSettings.
	ClusterSettings func(context.Context) api.ClusterSettings
	// Selftest returns the state of the last self-test.
	Selftest func() (api.SelftestResult, error)
	// Snapshots lists the snapshots of a guest.
	Snapshots func(ctx context.Context, guest string) ([]api.GuestSnapshot, error)
	// Spool counts the waiting and the broken events on disk.
	Spool func() api.SpoolSummary
	Peers func(context.Context) (api.Peers, error) // lists the other hosts
	// PeerAllowed returns an error if a host may not use the peer socket. If nil, every authenticated host may.
	PeerAllowed func(ctx context.Context, name string) error
	PeerConns   func(host string, open int) // receives a peer's number of open connections
	// Heard records contact with a peer. An error refuses its request.
	Heard      func(ctx context.Context, peer string) error
	PeerRoutes []api.PeerRoute
	Overview   Overview
	Notifier   Notifier
	Audit      *audit.Log
	History    *clusterlog.Log
	Locks      Locks
	Metrics    func(context.Context, io.Writer) error // writes the Prometheus text format
	Checker    Checker
	Delegation Delegation
	Log        *slog.Logger
}

// Access is the privilege that a route requires.
type Access int

// Access levels, weakest first.
const (
	AccessAny     Access = iota // anyone who reaches a socket, other hosts as well
	AccessRead                  // anyone on this host
	AccessHistory               // root or the group virtlvm, on either socket
	AccessWrite                 // root or the group virtlvm, on the read-write socket
	AccessRoot                  // uid 0, on the read-write socket
	AccessPeer                  // another host, on the peer socket
)

// Server creates the HTTP servers of the sockets.
type Server struct {
	Options
	mux      *http.ServeMux
	identify func(net.Conn) caller
	stopping chan struct{} // closed when the first socket is shut down
	stop     func()        // closes stopping
	conns    peerConns
	refusals refusals
	displays displays
}

// route is a row of the access table.
type route struct {
	pattern string
	access  Access
	handle  func(*http.Request) (any, error)
}

// New returns a server with all routes registered.
func New(o Options) *Server {
	s := &Server{Options: o, mux: http.NewServeMux(), identify: identify, stopping: make(chan struct{})}
	s.stop = sync.OnceFunc(func() { close(s.stopping) })
	for _, r := range s.routes() {
		s.mux.HandleFunc(r.pattern, s.guard(r.access, s.heard(ofSupportedRelease(r))))
	}
	s.mux.HandleFunc("/", s.guard(AccessAny, func(r *http.Request) (any, error) {
		return nil, api.Errorf(api.KindNotFound, "unknown route %s %q (protocol %d.%d); see GET /v1/openapi.yaml", r.Method, r.URL.Path, api.ProtocolMajor, api.ProtocolMinor)
	}))
	return s
}

// routes is the access table. delegateRoutes has its exceptions.
func (s *Server) routes() []route {
	return slices.Concat([]route{
		{"GET " + api.RouteVersion, AccessAny, s.version},
		{"GET " + api.RouteOpenAPI, AccessRead, specification},
		{"GET " + api.RouteStatus, AccessRead, s.status},
		{"GET " + api.RouteVolumes, AccessRead, s.volumes},
		{"GET " + api.RouteVolume, AccessRead, s.volume},
		{"GET " + api.RouteGuests, AccessRead, filtered(s.guests)},
		{"GET " + api.RouteGuestDirectory, AccessRead, filtered(s.Directory)},
		{"GET " + api.RouteClusterGuests, AccessRead, filtered(s.Cluster)},
		{"GET " + api.RouteClusterGuest, AccessRead, filtered(s.clusterGuest)},
		{"GET " + api.RouteHA, AccessRead, func(r *http.Request) (any, error) { return s.HA(r.Context()) }},
		{"GET " + api.RouteClusterSettings, AccessRead, func(r *http.Request) (any, error) { return s.ClusterSettings(r.Context()), nil }},
		{"GET " + api.RouteSnapshots, AccessRead, func(r *http.Request) (any, error) { return s.Snapshots(r.Context(), r.URL.Query().Get("guest")) }},
		{"GET " + api.RouteVolumeGroups, AccessRead, func(r *http.Request) (any, error) { return s.VolumeGroups(r.Context()) }},
		{"GET " + api.RouteBackupSpace, AccessRead, func(r *http.Request) (any, error) { return s.BackupSpace(r.Context()) }},
		{"GET " + api.RouteBackupPolicies, AccessRead, func(r *http.Request) (any, error) { return s.Backups.Policies(r.Context()) }},
		{"GET " + api.RouteBackupStatus, AccessRead, s.backupStatus},
		{"GET " + api.RouteGuestAddresses, AccessRead, func(r *http.Request) (any, error) { return s.Addresses(r.Context(), r.URL.Query().Get("guest")) }},
		{"GET " + api.RouteGuestSettings, AccessRead, func(r *http.Request) (any, error) { return s.Settings(r.Context(), r.URL.Query().Get("guest")) }},
		{"POST " + api.RouteGuestConsole, AccessWrite, s.console},
		{"POST " + api.RoutePeerConsole, AccessPeer, s.console},
		{"POST " + api.RoutePeerDelegatedConsole, AccessPeer, s.peerDelegatedConsole},
		{"GET " + api.RouteAccess, AccessRead, s.access},
		{"GET " + api.RouteGrants, AccessRead, s.grants},
		{"GET " + api.RouteSelftest, AccessRead, func(*http.Request) (any, error) { return s.Selftest() }},
		{"POST " + api.RouteReport, AccessRoot, s.report},
		{"POST " + api.RouteVGRecovery, AccessRoot, s.vgRecovery},
		{"GET " + api.RouteHandoff, AccessHistory, s.handoff},
		{"GET " + api.RouteCommands, AccessHistory, s.commands},
		{"GET " + api.RouteCommand, AccessHistory, s.command},
		{"POST " + api.RouteCommands, AccessWrite, s.runCommand},
		{"POST " + api.RouteCommandPlan, AccessWrite, s.planCommand},
		{"POST " + api.RouteCommandCancel, AccessWrite, s.cancelCommand},
		{"POST " + api.RouteCommandResolve, AccessWrite, s.resolveCommand},
		{"GET " + api.RouteEvents, AccessHistory, s.events},
		{"GET " + api.RouteHooks, AccessHistory, s.hooks},
		{"GET " + api.RouteAudit, AccessHistory, s.auditLog},
		{"GET " + api.RouteLog, AccessHistory, s.clusterLog},
		{"GET " + api.RouteHostHistory, AccessHistory, s.hostHistory},
		{"GET " + api.RouteMetrics, AccessRead, s.metrics},
		{"GET " + api.RoutePeers, AccessRead, s.peers},
		{"POST " + api.RouteHook, AccessRoot, s.hook},
		{"POST " + api.RouteActivate, AccessWrite, s.activate},
		{"POST " + api.RouteDeactivate, AccessWrite, s.deactivate},
		{"POST " + api.RouteProcessHold, AccessWrite, s.holdForProcess},
		{"POST " + api.RouteProcessRelease, AccessWrite, s.releaseProcess},
		{"POST " + api.RouteFenced, AccessRoot, s.fenced},
	}, s.lockRoutes(), s.checkRoutes(), s.overviewRoutes(), s.notifyRoutes(), s.backupFileRoutes(), s.peerRoutes())
}

// may returns an error unless the caller has the required access.
func (s *Server) may(r *http.Request, need Access) error {
	switch c := callerOf(r.Context()); {
	case c.peer == nil:
		return c.may(need)
	case worksWithoutLockspaces(r.Pattern) && c.isRoot() && s.Notifier.Knows(c.peerName()):
		return nil
	default:
		return s.mayPeer(r.Context(), c, need)
	}
}
