;; Implements the functions of WASI preview 1 that Go imports, on WASI 0.2: clocks, random numbers, standard output and
;; standard error. There are no arguments, environment, files or sockets.
;;
;; Descriptor 3, the idle descriptor, serves poll.go. It becomes readable when Go's scheduler has nothing to run and is
;; about to sleep. Reading it returns an i64: the nanoseconds that the scheduler would have slept.
(module
  (import "env" "memory" (memory 0))
  (import "wasi:cli/stdout@0.2.12" "get-stdout" (func $get_stdout (result i32)))
  (import "wasi:cli/stderr@0.2.12" "get-stderr" (func $get_stderr (result i32)))
  (import "wasi:io/streams@0.2.12" "[method]output-stream.blocking-write-and-flush" (func $write (param i32 i32 i32 i32)))
  (import "wasi:io/streams@0.2.12" "[resource-drop]output-stream" (func $drop_stream (param i32)))
  (import "wasi:io/poll@0.2.12" "[method]pollable.block" (func $block (param i32)))
  (import "wasi:io/poll@0.2.12" "[resource-drop]pollable" (func $drop_pollable (param i32)))
  (import "wasi:clocks/wall-clock@0.2.12" "now" (func $wall_clock (param i32)))
  (import "wasi:clocks/monotonic-clock@0.2.12" "now" (func $monotonic_clock (result i64)))
  (import "wasi:clocks/monotonic-clock@0.2.12" "subscribe-duration" (func $subscribe_duration (param i64) (result i32)))
  (import "wasi:random/random@0.2.12" "get-random-u64" (func $random (result i64)))

  (global $AGAIN i32 (i32.const 6))
  (global $BADF i32 (i32.const 8))
  (global $IO i32 (i32.const 29))
  (global $IDLE i32 (i32.const 3))
  ;; Space for results. Go's linker leaves the addresses from 4096 to 12287 to the embedder.
  (global $SCRATCH i32 (i32.const 4096))

  ;; The next result of reading the idle descriptor, or 0 if it is not readable.
  (global $idle_time (mut i64) (i64.const 0))

  ;; Clock 0 is the wall clock.
  (func (export "clock_time_get") (param $clock i32) (param $precision i64) (param $time i32) (result i32)
    (if (local.get $clock)
      (then (i64.store (local.get $time) (call $monotonic_clock)))
      (else
        (call $wall_clock (global.get $SCRATCH))
        (i64.store (local.get $time)
          (i64.add
            (i64.mul (i64.load (global.get $SCRATCH)) (i64.const 1_000_000_000))
            (i64.load32_u offset=8 (global.get $SCRATCH))))))
    (i32.const 0))

  (func (export "random_get") (param $buffer i32) (param $length i32) (result i32)
    (local $bits i64) (local $index i32)
    (block $done
      (loop $next
        (br_if $done (i32.eq (local.get $index) (local.get $length)))
        (if (i32.eqz (i32.and (local.get $index) (i32.const 7)))
          (then (local.set $bits (call $random))))
        (i64.store8 (i32.add (local.get $buffer) (local.get $index)) (local.get $bits))
        (local.set $bits (i64.shr_u (local.get $bits) (i64.const 8)))
        (local.set $index (i32.add (local.get $index) (i32.const 1)))
        (br $next)))
    (i32.const 0))

  ;; Writes up to 4096 bytes of the first buffer. Go repeats a short write.
  (func (export "fd_write") (param $fd i32) (param $buffers i32) (param $count i32) (param $written i32) (result i32)
    (local $stream i32) (local $length i32)
    (if (i32.gt_u (i32.sub (local.get $fd) (i32.const 1)) (i32.const 1))
      (then (return (global.get $BADF))))
    (local.set $length (i32.load offset=4 (local.get $buffers)))
    (if (i32.gt_u (local.get $length) (i32.const 4096))
      (then (local.set $length (i32.const 4096))))
    (local.set $stream
      (if (result i32) (i32.eq (local.get $fd) (i32.const 1)) (then (call $get_stdout)) (else (call $get_stderr))))
    (call $write (local.get $stream) (i32.load (local.get $buffers)) (local.get $length) (global.get $SCRATCH))
    (call $drop_stream (local.get $stream))
    (i32.store (local.get $written) (local.get $length))
    (select (global.get $IO) (i32.const 0) (i32.load8_u (global.get $SCRATCH))))

  ;; Standard input is empty.
  (func (export "fd_read") (param $fd i32) (param $buffers i32) (param $count i32) (param $read i32) (result i32)
    (i32.store (local.get $read) (i32.const 0))
    (if (i32.eqz (local.get $fd))
      (then (return (i32.const 0))))
    (if (i32.or (i32.ne (local.get $fd) (global.get $IDLE)) (i32.lt_u (i32.load offset=4 (local.get $buffers)) (i32.const 8)))
      (then (return (global.get $BADF))))
    (if (i64.eqz (global.get $idle_time))
      (then (return (global.get $AGAIN))))
    (i64.store (i32.load (local.get $buffers)) (global.get $idle_time))
    (i32.store (local.get $read) (i32.const 8))
    (global.set $idle_time (i64.const 0))
    (i32.const 0))

  ;; Only the idle descriptor has the flag NONBLOCK (4), so Go polls no other.
  (func (export "fd_fdstat_get") (param $fd i32) (param $stat i32) (result i32)
    (if (i32.gt_u (local.get $fd) (global.get $IDLE))
      (then (return (global.get $BADF))))
    (memory.fill (local.get $stat) (i32.const 0) (i32.const 24))
    (i32.store16 offset=2 (local.get $stat) (select (i32.const 4) (i32.const 0) (i32.eq (local.get $fd) (global.get $IDLE))))
    (i32.const 0))

  ;; Go subscribes to a relative timeout, to the idle descriptor, or to both. A subscription has 48 bytes, with its type
  ;; at 8 (0 for a clock) and its timeout at 24.
  (func (export "poll_oneoff") (param $subscription i32) (param $event i32) (param $count i32) (param $events i32) (result i32)
    (local $clock i32) (local $reader i32) (local $timeout i64) (local $pollable i32)
    (local.set $timeout (i64.const 0x7fff_ffff_ffff_ffff))
    (loop $next
      (if (i32.load8_u offset=8 (local.get $subscription))
        (then (local.set $reader (local.get $subscription)))
        (else
          (local.set $clock (local.get $subscription))
          (local.set $timeout (i64.load offset=24 (local.get $subscription)))))
      (local.set $subscription (i32.add (local.get $subscription) (i32.const 48)))
      (br_if $next (local.tee $count (i32.sub (local.get $count) (i32.const 1)))))
    (i32.store (local.get $events) (i32.const 1))

    ;; With a timeout of 0, the scheduler still has work.
    (if (i64.eqz (local.get $timeout))
      (then (return (call $report (local.get $clock) (local.get $event)))))
    (if (local.get $reader)
      (then
        (global.set $idle_time (local.get $timeout))
        (return (call $report (local.get $reader) (local.get $event)))))
    (call $block (local.tee $pollable (call $subscribe_duration (local.get $timeout))))
    (call $drop_pollable (local.get $pollable))
    (call $report (local.get $clock) (local.get $event)))

  ;; Writes the event for a subscription: its user data and its type.
  (func $report (param $subscription i32) (param $event i32) (result i32)
    (memory.fill (local.get $event) (i32.const 0) (i32.const 32))
    (i64.store (local.get $event) (i64.load (local.get $subscription)))
    (i32.store8 offset=10 (local.get $event) (i32.load8_u offset=8 (local.get $subscription)))
    (i32.const 0))

  ;; A run must return its outcome, so any exit is a trap.
  (func (export "proc_exit") (param i32) (unreachable))
  (func (export "sched_yield") (result i32) (i32.const 0))

  (func (export "args_sizes_get") (export "environ_sizes_get") (param $count i32) (param $size i32) (result i32)
    (i32.store (local.get $count) (i32.const 0))
    (i32.store (local.get $size) (i32.const 0))
    (i32.const 0))
  (func (export "args_get") (export "environ_get") (param i32 i32) (result i32) (i32.const 0))

  ;; Files and sockets, grouped by signature.
  (func (export "fd_close") (export "fd_sync") (param i32) (result i32) (global.get $BADF))
  (func (export "fd_fdstat_set_flags") (export "fd_filestat_get") (export "fd_prestat_get") (export "sock_shutdown")
    (param i32 i32) (result i32) (global.get $BADF))
  (func (export "fd_filestat_set_size") (param i32 i64) (result i32) (global.get $BADF))
  (func (export "fd_fdstat_set_rights") (param i32 i64 i64) (result i32) (global.get $BADF))
  (func (export "fd_prestat_dir_name") (export "path_create_directory") (export "path_remove_directory")
    (export "path_unlink_file") (export "sock_accept")
    (param i32 i32 i32) (result i32) (global.get $BADF))
  (func (export "fd_seek") (param i32 i64 i32 i32) (result i32) (global.get $BADF))
  (func (export "fd_pread") (export "fd_pwrite") (export "fd_readdir") (param i32 i32 i32 i64 i32) (result i32) (global.get $BADF))
  (func (export "path_filestat_get") (export "path_symlink") (param i32 i32 i32 i32 i32) (result i32) (global.get $BADF))
  (func (export "path_readlink") (export "path_rename") (param i32 i32 i32 i32 i32 i32) (result i32) (global.get $BADF))
  (func (export "path_link") (param i32 i32 i32 i32 i32 i32 i32) (result i32) (global.get $BADF))
  (func (export "path_filestat_set_times") (param i32 i32 i32 i32 i64 i64 i32) (result i32) (global.get $BADF))
  (func (export "path_open") (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32) (global.get $BADF)))
