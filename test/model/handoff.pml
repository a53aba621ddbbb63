/*
 * One live migration with the lock handoff and the gate; see docs/development/gate.md.
 *
 * Each guarded step is one atomic action of libvirt, a gate, a daemon or the environment, and any enabled step may be
 * next. The link, both daemons and both hosts can fail at any point, and libvirt can give up or resume at any time.
 * The journal is absent, because no decision here uses it.
 *
 * These macros each remove one rule, and must make the verification fail:
 *   NO_GATE      the source's libvirt resumes without asking
 *   NO_MARK      a destination that cannot reach the source runs without tagging the VG
 *   NO_PROMISE   the source trusts the silence of a destination that may have no gate
 *   MARK_FIRST   the source reads the mark before the lease
 *   NO_RESUME    virtlvmd leaves a cleared source paused
 *   NO_EVIDENCE  the destination retracts whenever its QEMU is gone
 *   NO_PROOF     its gate takes a status file that still shows the pause for a resume that has failed
 *   NO_END       it retracts while its QEMU can still be resumed
 *   NO_RETRACT   it never retracts
 */
mtype = { none, shared, exclusive, paused, running, undecided, takenOver, neverRan,
          begun, granted, reserved, launched, transferring, transferred, ended };

mtype job = begun;                       /* libvirt's, on the source */
mtype srcQEMU = running, dstQEMU = none;
mtype srcLock = exclusive, dstLock = none;
bool srcHost = true, dstHost = true, srcDaemon = true, dstDaemon = true, link = true;
bool dstGated;
byte faults;

mtype outcome = undecided;               /* the source's Departure */
bool promised, open, retracted;
bool arrival = true;                     /* the destination has its Arrival, which ends with a boot */
bool resumed;                            /* the destination's gate has passed, and has not seen the resume fail */
bool showsPause = true;                  /* the destination's status file, which libvirt may fail to write */
bool mark;                               /* the VG tag */
bool firstRead;                          /* the source is between its two reads of the SAN */

bool switched;                           /* the destination has all the memory */
bool srcRanSince, dstRan;                /* since then */

#define srcUp (srcHost && srcDaemon)
#define dstUp (dstHost && dstDaemon)
#define connected (srcUp && dstUp && link)
#define deciding (srcUp && job == ended && srcQEMU == paused && outcome == undecided)
#define arriving (dstQEMU == paused && switched)
#define mayHaveRun (mark || outcome == takenOver || (switched && !promised))
#define disproved (connected && dstGated && arrival && !resumed)

#ifdef NO_GATE
#define admitted true
#else
#define admitted (!switched || (open && outcome != takenOver))
#endif

#ifdef NO_PROMISE
#define trusted true
#else
#define trusted promised
#endif

#if defined(NO_EVIDENCE)
#define neverRanThere (dstGated && dstQEMU == none)
#elif defined(NO_END)
#define neverRanThere (dstGated && arrival && !resumed)
#elif defined(NO_RETRACT)
#define neverRanThere false
#else
#define neverRanThere (dstGated && arrival && !resumed && dstQEMU == none)
#endif

#ifdef NO_PROOF
#define resumeFailed showsPause
#else
#define resumeFailed (showsPause && !dstRan) /* the kernel shows whether a vCPU has woken */
#endif

#ifdef MARK_FIRST
#define FIRST (!mark)
#define SECOND (dstLock == none)
#else
#define FIRST (dstLock == none)
#define SECOND (!mark)
#endif

inline resumeSource() {
  srcQEMU = running;
  srcRanSince = switched;
  assert(!dstRan);
#ifndef NO_GATE
  assert(!switched || srcLock == exclusive)
#endif
}

inline giveUp() {
  job = ended;
  if
  :: srcQEMU == paused && admitted -> resumeSource()
  :: else
  fi
}

active proctype cluster() {
  if
  :: dstGated = true
  :: dstGated = false
  fi;
  do
  /* The handoff */
  :: atomic { job == begun && connected -> srcLock = shared; job = granted }
  :: atomic { job == granted && dstUp && srcLock != exclusive -> dstLock = shared; job = reserved }
  :: atomic { job == reserved && connected -> dstQEMU = paused; job = launched }
  :: atomic { job == launched && dstUp -> promised = (dstGated && connected); job = transferring }
  :: atomic { job == transferring && srcQEMU == running -> srcQEMU = paused }
  :: atomic { job == transferring && srcQEMU == paused && dstQEMU == paused && link -> switched = true; job = transferred }

  /* The destination's gate. Finish or 'virsh resume' may come after the source has given up. */
  :: atomic { arriving && dstGated && !resumed && connected && !open ->
       outcome = (retracted -> outcome : takenOver);
       if
       :: resumed = true
       :: faults < 4 -> faults++ /* the reply is lost */
       fi }
#ifdef NO_MARK
  :: atomic { arriving && dstGated && !resumed -> resumed = true }
#else
  :: atomic { arriving && dstGated && !resumed -> mark = true; resumed = true }
#endif
  :: atomic { arriving && (resumed || !dstGated) ->
       dstQEMU = running;
       dstRan = true;
       if
       :: showsPause = false
       :: faults < 4 -> faults++ /* /run is full */
       fi;
       assert(!srcRanSince && dstLock != none) }

  /* The resume fails, or the guest is paused and destroyed later. The gate gets the same call for both. QEMU can also end without
     a word; see below. */
  :: atomic { dstQEMU != none && switched && resumed -> resumed = !resumeFailed; dstQEMU = none }
  /* The tag is set, but LVM reports a failure, so the gate refuses. */
  :: atomic { arriving && dstGated && !resumed && faults < 4 -> faults++; mark = true }

  /* The retraction, by a call in either direction or through the SAN */
  :: atomic { switched && neverRanThere && connected && !retracted -> retracted = true; outcome = neverRan }
  :: atomic { switched && neverRanThere && dstUp && mark -> mark = false }

  /* libvirt confirms, gives up, loses its client, or destroys the incoming guest */
  :: atomic { job == transferred && dstRan && link -> srcQEMU = none; job = ended }
  :: atomic { job != ended -> giveUp() }
  :: atomic { job == transferred -> job = ended }
  :: atomic { dstQEMU == paused -> dstQEMU = none }

  /* The daemons */
  :: atomic { dstUp && dstQEMU == none && dstLock != none && job != reserved -> dstLock = none }
  :: atomic { srcUp && srcQEMU == none && srcLock != none -> srcLock = none }
  :: atomic { dstUp && dstQEMU == running && dstLock == shared && srcLock == none -> dstLock = exclusive }
  :: atomic { deciding && (mark || (connected && dstRan)) -> outcome = takenOver }
  :: atomic { deciding && trusted && !firstRead && FIRST -> firstRead = true }
  :: atomic { deciding && firstRead && SECOND -> outcome = neverRan }
  :: atomic { srcUp && job == ended && srcLock == shared && dstLock == none && (srcQEMU == running || outcome == neverRan) ->
       srcLock = exclusive }
  :: atomic { srcUp && outcome == neverRan && srcLock == exclusive && !open -> open = true }
#ifndef NO_RESUME
  :: atomic { job == ended && srcQEMU == paused && admitted -> resumeSource() } /* or 'virsh resume' */
#endif

  /* Repairs, and the expiry of a dead host's leases */
  :: atomic { !srcDaemon -> srcDaemon = true }
  :: atomic { !dstDaemon -> dstDaemon = true }
  :: atomic { !dstHost && dstLock != none -> dstLock = none }
  :: atomic { !srcHost && srcLock != none -> srcLock = none }

  /* Up to four events, which can leave the link down for good */
  :: atomic { faults < 4 ->
       faults++;
       if
       :: link = !link
       :: srcDaemon = false; firstRead = false
       :: dstDaemon = false
       :: srcHost = false; srcQEMU = none; job = ended
       :: dstHost = false; dstQEMU = none; arrival = false
       :: dstQEMU = none
       :: skip
       fi }

  /* At rest, the source runs with exclusive locks, unless the destination has run, or no evidence to the contrary can reach it. */
  :: timeout ->
       assert(!srcHost || dstRan || (mayHaveRun && !disproved) || (srcQEMU == running && srcLock == exclusive));
       assert(dstQEMU != running || srcQEMU != none || dstLock == exclusive);
       break
  od
}
