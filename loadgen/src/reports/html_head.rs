//! The beginning of an HTML report, with its style sheet.

use super::draw::{CHART_CSS, DARK_THEME, LIGHT_THEME, escape, series_css};

const PAGE_CSS: &str = "\
body{margin:0 auto;max-width:1240px;padding:16px;background:var(--ground);color:var(--ink);font:15px/1.5 system-ui,sans-serif}\
h1{font-size:22px;line-height:1.2;margin:0 0 4px}h2{font-size:20px;margin:40px 0 8px;border-top:1px solid var(--grid);padding-top:16px}\
h3{font-size:16px;margin:12px 0 4px}.lead,caption,dt{color:var(--soft)}.lead{margin:0}\
figure{margin:12px 0;overflow-x:auto}svg{display:block;width:100%;min-width:640px;max-width:860px;height:auto}\
.narrow{margin:4px -8px}.narrow svg{min-width:0;max-width:460px}\
.wide{overflow-x:auto}table{border-collapse:collapse;margin:10px 0;font-size:14px;font-variant-numeric:tabular-nums}\
caption{text-align:left;padding-bottom:4px}th,td{padding:3px 10px 3px 0;text-align:right;white-space:nowrap;border-bottom:1px solid var(--grid)}\
thead th{white-space:normal;vertical-align:bottom;color:var(--soft);font-weight:500}\
tbody th,thead th:first-child{text-align:left;font-weight:600;white-space:normal;min-width:140px}\
.top{display:flex;flex-wrap:wrap;gap:0 24px}.top figure{flex:2 1 640px}.top .narrow{flex:0 1 460px}\
.top div{flex:1 1 320px;min-width:0}ul{margin:4px 0;padding-left:20px}body{overflow-wrap:break-word}\
.PASS{color:var(--s2)}.SKIP{color:var(--soft)}.FAIL{background:var(--warn);color:var(--ground);font-weight:600}\
.FAIL small{color:inherit}td.FAIL{padding-left:10px}.ratio{font-weight:600}\
.answer{font-size:17px;font-weight:600;margin:8px 0}code{display:block;font-weight:600}\
.warning{border-left:4px solid var(--warn);padding-left:10px;margin:8px 0;color:var(--warn)}\
dl{display:grid;grid-template-columns:max-content 1fr;gap:2px 16px;margin:8px 0}dd{margin:0;overflow-wrap:anywhere}\
li{margin:4px 0}.remark{color:var(--warn)}summary{cursor:pointer;padding:8px 0;border-top:1px solid var(--grid)}a{color:var(--s0)}small,.rule{display:block;color:var(--soft);font-size:12px}\
@media print{details{display:block}}";

pub fn html_head(title: &str) -> String {
    format!(
        "<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <meta name=\"color-scheme\" content=\"light dark\">\n<title>{}</title>\n\
         <style>:root{LIGHT_THEME}@media(prefers-color-scheme:dark){{:root{DARK_THEME}}}\
         {PAGE_CSS}{CHART_CSS}{}</style>\n</head>\n<body>\n",
        escape(title),
        series_css()
    )
}
