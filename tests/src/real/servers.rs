//! Starts the real servers. None is probed, because a probe would count as a connection.

use super::{PATIENCE, Program};
use crate::field::{Host, shell};
use crate::wait::{ensure, eventually};

/// A command that writes a self-signed `cert.pem` and its `key.pem`.
pub const CERTIFICATE: &str = "openssl req -config /dev/null -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes \
                           -subj /CN=test -keyout key.pem -out cert.pem";

fn listening(host: &Host, port: u16, program: Program) -> Program {
    eventually(PATIENCE, || {
        let found = shell(&host.netns, &format!("ss -Hltn sport = :{port}"));
        ensure(!found.is_empty(), || program.log())
    });
    program
}

/// A proxy on ports 80 and 443. `nginx.conf` has its paths.
pub fn nginx(host: &Host, backend: &Host) -> Program {
    let settings = include_str!("nginx.conf").replace("BACKEND", &backend.at(80).to_string());
    let files = [("nginx.conf", &*settings), ("file", &"x".repeat(500_000))];
    let script = format!("{CERTIFICATE}; exec nginx -e stderr -c /tmp/nginx.conf");
    listening(host, 443, Program::start(host, "root", &files, &script))
}

/// On port 6379. It logs each connection.
pub fn redis(host: &Host) -> Program {
    let script = "exec redis-server --protected-mode no --save '' --loglevel verbose";
    let program = Program::start(host, "root", &[], script);
    program.await_log("Ready to accept connections", 1);
    program
}

/// On port 5432, with and without TLS. It logs each statement. Only the user `app` needs a password.
pub fn postgres(host: &Host) -> Program {
    let script = format!(
        "{CERTIFICATE}; export PGDATA=/tmp/data; cd /usr/lib/postgresql/*/bin
         ./initdb --no-sync --auth=trust; printf 'host all app all md5\\nhost all all all trust\\n' >>$PGDATA/pg_hba.conf
         exec ./postgres -h '*' -k /tmp -F -c dynamic_shared_memory_type=sysv -c log_statement=all \
              -c ssl=on -c ssl_cert_file=/tmp/cert.pem -c ssl_key_file=/tmp/key.pem"
    );
    let program = Program::start(host, "nobody", &[], &script);
    program.await_log("ready to accept connections", 1);
    program
}

/// On port 3306. It accepts every user, and has no database.
pub fn mariadb(host: &Host) -> Program {
    let script = "exec mariadbd --no-defaults --datadir=/tmp --socket=/tmp/socket --skip-grant-tables --skip-name-resolve --skip-innodb --default-storage-engine=MyISAM";
    listening(host, 3306, Program::start(host, "nobody", &[], script))
}

/// A server of `server.py`: `grpc` on port 50051, or `https` on port 8000 and with client certificates on 8001.
pub fn python(host: &Host, protocol: &str) -> Program {
    let script = format!("{CERTIFICATE}; exec python3 -u server.py {protocol}");
    let files = [("server.py", include_str!("server.py"))];
    let program = Program::start(host, "root", &files, &script);
    program.await_log("listening", 1);
    program
}
