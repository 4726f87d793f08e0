//! Common column names, in lowercase and without `_`, the likeliest first.

pub(super) const AGGREGATE_TYPE: &str = "aggregatetype aggregatename aggregate entitytype entityname streamtype";
pub(super) const AGGREGATE_ID: &str = "aggregateid aggregateidentifier aggregateuuid aggregatekey entityid streamid \
    messagegroupid partitionkey messagekey";
pub(super) const EVENT_TYPE: &str = "eventtype type eventname messagetype event kind name";
pub(super) const PAYLOAD: &str = "payload eventpayload eventdata data body content message";
pub(super) const WRITTEN: &str =
    "createdat created createdon createddate occurredat occurredon insertedat timestamp creationtime added";
pub(super) const SEQUENCE: &str =
    "sequence sequencenumber sequenceno seq seqno position version aggregateversion streamversion revision offset";
pub(super) const SENT: &str = "sent published processed dispatched delivered sentat publishedat processedat \
    dispatchedat deliveredat completedat senton publishedon processedon processeddate completedon";

// Values of a status column, written like the names.
pub(super) const SENT_STATES: &str =
    "sent published processed dispatched delivered complete completed done finished success succeeded ok acked";
pub(super) const UNSENT_STATES: &str = "new created pending ready queued waiting scheduled unsent unpublished \
    unprocessed processing sending inprogress retry retrying failed failure error dead";

// A column matches the lists below if its name contains one of the words.
pub(super) const STATUS: &str = "status state phase draft ready blocked cancel abandoned discarded deleted dead failed";
pub(super) const ERROR: &str = "error exception failed";
pub(super) const ATTEMPTED: &str = "processed completed";
pub(super) const DELAY: &str = "available schedul delay notbefore after visible due runat sendat deliverat publishat \
    processat executeat executiontime enqueuetime nextattempt nextretry";
pub(super) const HEADERS: &str = "header meta properties attributes";
pub(super) const HEADER: &str = "traceparent traceid tracing baggage correlation causation contenttype";
