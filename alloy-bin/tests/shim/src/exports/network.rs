//! Sockets, epoll and names. The simulated machine has no IPv6, and its sockets of the family `AF_UNIX` are real.

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::net::SocketAddrV4;
use std::ptr::{null, null_mut};

use libc::{addrinfo, epoll_event, sockaddr_in, socklen_t};

use super::to_libc;
use crate::clock::{self, MS};
use crate::kernel::{self, system_call};
use crate::process::{process, wait};
use crate::sockets::Errno;
use crate::threads::Wait;
use crate::wire::MEMBERS_NAME;

pub(super) fn is_simulated(fd: c_int) -> bool {
    process().sockets.contains(fd)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn socket(family: c_int, kind: c_int, protocol: c_int) -> c_int {
    let is_udp = kind & !(libc::SOCK_CLOEXEC | libc::SOCK_NONBLOCK) == libc::SOCK_DGRAM;
    match family {
        libc::AF_INET if is_udp => process().sockets.open_udp(),
        libc::AF_INET => process().sockets.open_tcp(),
        libc::AF_INET6 => status(Err(libc::EAFNOSUPPORT)),
        _ => unsafe { system_call!(libc::SYS_socket, family, kind, protocol) as c_int },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn bind(fd: c_int, address: *const sockaddr_in, bytes: socklen_t) -> c_int {
    if !is_simulated(fd) {
        return unsafe { system_call!(libc::SYS_bind, fd, address, bytes) as c_int };
    }
    status(
        process()
            .sockets
            .bind(fd, from_c(unsafe { &*address }).port()),
    )
}

#[unsafe(no_mangle)]
unsafe extern "C" fn listen(fd: c_int, backlog: c_int) -> c_int {
    if !is_simulated(fd) {
        return unsafe { system_call!(libc::SYS_listen, fd, backlog) as c_int };
    }
    process().sockets.listen(fd);
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn accept4(
    fd: c_int,
    peer: *mut sockaddr_in,
    bytes: *mut socklen_t,
    flags: c_int,
) -> c_int {
    if !is_simulated(fd) {
        return unsafe { system_call!(libc::SYS_accept4, fd, peer, bytes, flags) as c_int };
    }
    let accepted = process().sockets.accept(fd);
    if let Ok(fd) = accepted {
        unsafe { getpeername(fd, peer, bytes) };
    }
    to_libc(accepted.map(|fd| fd as usize)) as c_int
}

#[unsafe(no_mangle)]
unsafe extern "C" fn connect(fd: c_int, peer: *const sockaddr_in, bytes: socklen_t) -> c_int {
    if !is_simulated(fd) {
        return unsafe { system_call!(libc::SYS_connect, fd, peer, bytes) as c_int };
    }
    status(process().sockets.connect(fd, from_c(unsafe { &*peer })))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getsockname(fd: c_int, own: *mut sockaddr_in, bytes: *mut socklen_t) -> c_int {
    if !is_simulated(fd) {
        return unsafe { system_call!(libc::SYS_getsockname, fd, own, bytes) as c_int };
    }
    unsafe { to_c(process().sockets.local_address(fd), own, bytes) };
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getpeername(
    fd: c_int,
    peer: *mut sockaddr_in,
    bytes: *mut socklen_t,
) -> c_int {
    if !is_simulated(fd) {
        return unsafe { system_call!(libc::SYS_getpeername, fd, peer, bytes) as c_int };
    }
    let address = process().sockets.peer_address(fd);
    status(address.map(|address| unsafe { to_c(address, peer, bytes) }))
}

/// Options have no effect on a simulated socket.
#[unsafe(no_mangle)]
unsafe extern "C" fn setsockopt(
    fd: c_int,
    level: c_int,
    name: c_int,
    value: *const c_void,
    bytes: socklen_t,
) -> c_int {
    if !is_simulated(fd) {
        return unsafe {
            system_call!(libc::SYS_setsockopt, fd, level, name, value, bytes) as c_int
        };
    }
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getsockopt(
    fd: c_int,
    level: c_int,
    name: c_int,
    value: *mut c_int,
    bytes: *mut socklen_t,
) -> c_int {
    if !is_simulated(fd) {
        return unsafe {
            system_call!(libc::SYS_getsockopt, fd, level, name, value, bytes) as c_int
        };
    }
    if (level, name) != (libc::SOL_SOCKET, libc::SO_ERROR) {
        return status(Err(libc::ENOPROTOOPT));
    }
    unsafe { *value = process().sockets.error(fd).unwrap_or(0) };
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn shutdown(fd: c_int, how: c_int) -> c_int {
    if !is_simulated(fd) {
        return unsafe { system_call!(libc::SYS_shutdown, fd, how) as c_int };
    }
    if how != libc::SHUT_RD {
        process().sockets.shutdown(fd);
    }
    0
}

#[unsafe(no_mangle)]
pub(super) unsafe extern "C" fn send(
    fd: c_int,
    data: *const u8,
    bytes: usize,
    flags: c_int,
) -> isize {
    unsafe { sendto(fd, data, bytes, flags, null(), 0) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn sendto(
    fd: c_int,
    data: *const u8,
    bytes: usize,
    flags: c_int,
    to: *const sockaddr_in,
    to_bytes: socklen_t,
) -> isize {
    if !is_simulated(fd) {
        return unsafe {
            system_call!(libc::SYS_sendto, fd, data, bytes, flags, to, to_bytes) as isize
        };
    }
    let data = unsafe { std::slice::from_raw_parts(data, bytes) };
    let to = unsafe { to.as_ref() }.map(from_c);
    to_libc(process().sockets.send(fd, data, to)) as isize
}

#[unsafe(no_mangle)]
pub(super) unsafe extern "C" fn recv(
    fd: c_int,
    buffer: *mut u8,
    bytes: usize,
    flags: c_int,
) -> isize {
    unsafe { recvfrom(fd, buffer, bytes, flags, null_mut(), null_mut()) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn recvfrom(
    fd: c_int,
    buffer: *mut u8,
    bytes: usize,
    flags: c_int,
    from: *mut sockaddr_in,
    from_bytes: *mut socklen_t,
) -> isize {
    if !is_simulated(fd) {
        return unsafe {
            system_call!(
                libc::SYS_recvfrom,
                fd,
                buffer,
                bytes,
                flags,
                from,
                from_bytes
            ) as isize
        };
    }
    let sockets = &mut process().sockets;
    let (data, sender) = match sockets.peek(fd, bytes) {
        Ok(received) => received,
        Err(errno) => return to_libc(Err(errno)) as isize,
    };
    if flags & libc::MSG_PEEK == 0 {
        sockets.consume(fd, data.len());
    }
    unsafe {
        buffer.copy_from(data.as_ptr(), data.len());
        to_c(sender, from, from_bytes);
    }
    data.len() as isize
}

#[unsafe(no_mangle)]
unsafe extern "C" fn epoll_ctl(
    epoll: c_int,
    operation: c_int,
    fd: c_int,
    event: *mut epoll_event,
) -> c_int {
    if !is_simulated(fd) {
        return unsafe { system_call!(libc::SYS_epoll_ctl, epoll, operation, fd, event) as c_int };
    }
    let epoll = process().originals.get(&epoll).copied().unwrap_or(epoll);
    let watcher = (operation != libc::EPOLL_CTL_DEL).then(|| (epoll, unsafe { (*event).u64 }));
    process().sockets.watch(fd, watcher);
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn epoll_wait(
    epoll: c_int,
    events: *mut epoll_event,
    count_max: c_int,
    timeout_ms: c_int,
) -> c_int {
    let deadline = u64::try_from(timeout_ms)
        .ok()
        .map(|ms| clock::now() + ms * MS);
    loop {
        let real = unsafe { system_call!(libc::SYS_epoll_pwait, epoll, events, count_max, 0) };
        let mut count = real.max(0) as c_int;
        while count < count_max
            && let Some((flags, token)) = process().sockets.poll_event(epoll)
        {
            let event = epoll_event {
                events: flags,
                u64: token,
            };
            unsafe { events.add(count as usize).write(event) };
            count += 1;
        }
        if count > 0 || timeout_ms == 0 || !wait(Wait::Epoll(epoll), deadline) {
            return count;
        }
    }
}

/// Knows only the name of the members. The result is a chain of libc's own results for their addresses, which libc frees.
#[unsafe(no_mangle)]
unsafe extern "C" fn getaddrinfo(
    name: *const c_char,
    service: *const c_char,
    hints: *const addrinfo,
    mut result: *mut *mut addrinfo,
) -> c_int {
    type Lookup = unsafe extern "C" fn(
        *const c_char,
        *const c_char,
        *const addrinfo,
        *mut *mut addrinfo,
    ) -> c_int;
    let members = process().members.clone();
    if members.is_empty() || unsafe { CStr::from_ptr(name) }.to_bytes() != MEMBERS_NAME.as_bytes() {
        return libc::EAI_NONAME;
    }
    for member in members {
        let address = CString::new(member.to_string()).expect("an address has no zero byte");
        unsafe {
            let lookup: Lookup = std::mem::transmute(kernel::original(c"getaddrinfo"));
            lookup(address.as_ptr(), service, hints, result);
            result = &raw mut (**result).ai_next;
        }
    }
    0
}

fn status(result: Result<(), Errno>) -> c_int {
    to_libc(result.map(|()| 0)) as c_int
}

fn from_c(address: &sockaddr_in) -> SocketAddrV4 {
    let ip = u32::from_be(address.sin_addr.s_addr);
    SocketAddrV4::new(ip.into(), u16::from_be(address.sin_port))
}

unsafe fn to_c(address: SocketAddrV4, target: *mut sockaddr_in, bytes: *mut socklen_t) {
    let Some(target) = (unsafe { target.as_mut() }) else {
        return;
    };
    target.sin_family = libc::AF_INET as libc::sa_family_t;
    target.sin_port = address.port().to_be();
    target.sin_addr.s_addr = address.ip().to_bits().to_be();
    unsafe { *bytes = size_of::<sockaddr_in>() as socklen_t };
}
