"use client";
import { connect } from "proglog";
import { useEffect, useState } from "react";

export default function Page() {
  const [text, setText] = useState("");
  useEffect(() => {
    const log = connect(new URLSearchParams(location.search).get("log"));
    void (async () => {
      for await (const record of log.topic("next").read({ follow: true })) setText(record.text());
    })();
    return () => void log.close();
  }, []);
  return <p>{text}</p>;
}
