# contrib/package fills this in: the folder `tree` has all files, `scripts` the scripts.
Name: picored
Version: %{number}
Release: 1
Summary: Keeps a site reachable when servers fail
License: MIT OR Apache-2.0
Requires: ca-certificates
Requires(post): /usr/sbin/useradd systemd
Requires(preun): systemd

%description
DNS failover with sandboxed WebAssembly handlers.
A small daemon on each server of a website. The daemons watch each other and
the website, and take the address of a dead server out of the DNS record.

%install
cp -a %{tree}/. %{buildroot}/

%post -f %{scripts}/post
%preun -f %{scripts}/preun
%postun
[ ! -d /run/systemd/system ] || systemctl daemon-reload || :

%files
/usr/bin/picored
/usr/lib/systemd/system/picored.service
/usr/lib/systemd/system/picored-apply.socket
/usr/lib/systemd/system/picored-apply@.service
/usr/share/bash-completion/completions/picored
/usr/share/zsh/site-functions/_picored
/usr/share/fish/vendor_completions.d/picored.fish
/usr/share/man/man1/picored.1.gz
/usr/share/doc/picored
