//! The methods with which a test changes and observes the server.

use serde_json::{Value, json};

use crate::{
    command::{Exec, Reply},
    request::Seen,
    server::StandinApiserver,
    state::Fault,
    store,
};

impl StandinApiserver {
    /// Adds objects as they are. Watches do not see them.
    pub fn add(&self, plural: &str, objects: impl IntoIterator<Item = Value>) {
        self.state().store.all(plural).extend(objects);
    }

    /// Creates or replaces the object with this uid.
    pub fn apply(&self, plural: &str, uid: &str, mut object: Value) {
        object["metadata"]["uid"] = uid.into();
        let store = &mut self.state().store;
        let position = store.position(plural, |stored| stored["metadata"]["uid"] == uid);
        store.put(plural, position, object);
    }

    /// Deletes the pod with this uid.
    pub fn delete_pod(&self, uid: &str) {
        let store = &mut self.state().store;
        let position = store.position("pods", |pod| pod["metadata"]["uid"] == uid);
        store.remove("pods", position.expect("there is such a pod"));
    }

    /// Sets the replies to commands in pods.
    pub fn answer_with(&self, agents: impl FnMut(&Exec) -> Reply + Send + 'static) {
        self.state().agents = Some(Box::new(agents));
    }

    /// Sets a gateway. If it returns an HTTP status and a body, it answers instead of the API server.
    pub fn gateway(&self, answer: impl Fn(&Seen) -> Option<(u16, String)> + Send + 'static) {
        self.state().gateway = Some(Box::new(answer));
    }

    /// Sets a function that returns the HTTP status with which a request fails. It also gets the number of running commands.
    pub fn gate(&self, gate: impl FnMut(&Seen, usize) -> Option<u16> + Send + 'static) {
        self.state().gate = Some(Box::new(gate));
    }

    /// Sets a gate that fails each request with this status if it contains one of these texts.
    pub fn refuse(&self, code: u16, texts: &'static [&str]) {
        let is_refused = move |seen: &Seen| texts.iter().any(|text| seen.line.contains(text));
        self.gate(move |seen, _| is_refused(seen).then_some(code));
    }

    /// Each of the next requests gets one of these faults.
    pub fn fail(&self, faults: &[Fault]) {
        self.state().faults.extend(faults);
    }

    /// Ends the watches. While the server is down, it closes the connection of each request.
    pub fn set_down(&self, is_down: bool) {
        self.state().is_down = is_down;
        self.end_watches("");
    }

    /// Sends the current version to the watches of pods.
    pub fn bookmark(&self) {
        let store = &mut self.state().store;
        let metadata = json!({"resourceVersion": store.version().to_string()});
        let pod = json!({"kind": "Pod", "apiVersion": "v1", "metadata": metadata});
        store.send("pods", &store::event("BOOKMARK", &pod));
    }

    /// Closes the connections of all watches after this text, which need not be a whole line.
    pub fn end_watches(&self, last_text: &str) {
        for (_, watch) in self.state().store.watches.drain(..) {
            // The client may have disconnected.
            let _ = watch.send(last_text.to_owned().into());
        }
    }

    /// Expires all versions so far: a watch that starts from one gets a 410.
    pub fn forget(&self) {
        let store = &mut self.state().store;
        store.increments += 1;
        store.oldest = store.version();
    }

    /// The number of open watches.
    pub fn watches(&self) -> usize {
        let watches = &self.state().store.watches;
        watches.iter().filter(|watch| !watch.1.is_closed()).count()
    }

    /// The requests since the last call, each as `METHOD TARGET HEADERS`. The target keeps its escapes.
    pub fn take_requests(&self) -> Vec<String> {
        let head = |seen: Seen| format!("{} {} {:?}", seen.method, seen.uri, seen.headers);
        self.state().requests.drain(..).map(head).collect()
    }

    /// The bodies of all POST requests, including refused ones.
    pub fn posted(&self) -> Vec<Value> {
        let body = |seen: &Seen| (seen.method == "POST").then(|| seen.body.clone());
        self.state().requests.iter().filter_map(body).collect()
    }
}
