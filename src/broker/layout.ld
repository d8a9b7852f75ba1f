/* Puts the code of each feature together. The system maps a program in pieces of 64 KiB and more, so code that is never
   run takes memory if it lies among other code. The patterns match mangled names, and only decide on the order. */
SECTIONS {
  .text.features : {
    /* Clusters. */
    *(.text.*cluster* .text.*consensus* .text.*openraft*)
    /* Commands other than the broker. */
    *(.text.*8fairlead3cli* .text.*fairlead..cli..* .text.*fairlead_client* .text.*clap_complete*)
    /* TLS, tokens and traces. */
    *(.text.*rustls* .text.*webpki* .text._ZN4ring* .text.*ureq* .text.*opentelemetry* .text.*prost*)
    /* Requests by HTTP. */
    *(.text.*axum..handler..Handler* .text.*tower_service* .text.*hyper* .text.*serde_json* .text.*prometheus*)
    /* Patterns. */
    *(.text.*regex* .text.*aho_corasick*)
    /* Reading what is stored or configured. */
    *(.text.*rmp_serde*decode* .text.*serde_core*de..* .text.*saphyr* .text.*granit* .text.*annotate_snippets*)
    /* Generic code with many copies, of which few run. */
    *(.text.*core..fmt..Debug*)
    *(.text.*5slice4sort*)
    *(.text.*5btree6remove* .text.*5btree4node*)
  }
} INSERT AFTER .text;
