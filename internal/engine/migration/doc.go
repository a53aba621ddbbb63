// Package migration hands a guest's locks from the source to the destination of a live migration. Both QEMU processes have the
// volumes open meanwhile, so the locks are shared, and the gate decides which of them may run. libvirt calls hooks only on the
// destination. See also docs/development/handoff.md and gate.md.
//
// Steps:
//  1. In its migrate hook, the destination finds the source by the leases, and asks it to share (Destination.Incoming).
//  2. The source finds the migration in libvirt's status file, journals a grant for that job, converts its locks to shared mode,
//     and closes its gate. Only then does it answer with the grant (Source.Share).
//  3. The destination locks the same volumes shared, and adds the grant to the domain XML.
//  4. Its prepare hook admits only a domain with that grant, and has the source confirm it (Destination.Prepare).
//  5. Its started hook promises the source to announce the takeover (Destination.Promise).
//  6. QEMU transfers the memory, and the source pauses.
//  7. Before the guest first runs on the destination, the gate there has the source record the takeover (Destination.Announce),
//     or else tags the VG.
//  8. libvirt ends the source's QEMU, whose release hook frees the locks. A pass on the destination sees that the migration is
//     over (handoff.MigrationOver), and makes its locks exclusive once no other host has them.
//
// Commit point: step 7. From then on the source's copy is stale, unless the destination's QEMU ends without having run. The
// destination then retracts its takeover (Destination.Ended), and the source continues.
//
// After a failure or crash: no host relies on being told. A grant ends with its job, so a source that is still running regains its
// exclusive locks, and the destination releases a reservation that the source no longer confirms (Destination.checkIncoming). A
// source that libvirt has paused for the switchover stays paused and shared until Monitor.checkStaleSource has evidence. If the
// takeover was recorded, it is stale and by default isolated from its volumes. If the destination has released its locks without
// recording one, it resumes. The grant is in the journal and the evidence in the gate's files or on the SAN, so a daemon that
// restarts continues.
//
// The peer protocol and the journal say "lend" and "lent" for step 2, and "left over" for a stale source.
//
// test/model/handoff.pml checks this protocol in all its states.
package migration
